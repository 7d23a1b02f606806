package textfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"
)

// MaxBytes limits a file that has no limit of its own, such as a key or a configuration.
const MaxBytes = 16 << 20

// writerTimeout is how long a named pipe may be without a writer.
const writerTimeout = 3 * time.Second

// ErrNoWriter means that a file is a named pipe that no program has opened for writing.
var ErrNoWriter = errors.New("is a pipe that nothing writes to")

// TooLargeError means that a file has more bytes than its limit, or no end.
type TooLargeError struct{ Limit int64 } // bytes

func (e *TooLargeError) Error() string {
	if e.Limit%(1<<20) == 0 {
		return fmt.Sprintf("is larger than the limit of %d MiB", e.Limit>>20)
	}
	return fmt.Sprintf("is larger than the limit of %d KiB", e.Limit>>10)
}

// Read reads and decodes a file of at most MaxBytes. It returns the errors of ReadAtMost and Decode.
func Read(name string) ([]byte, error) {
	data, err := ReadRaw(name)
	if err != nil {
		return nil, err
	}
	return Decode(data)
}

// ReadRaw is os.ReadFile for a file that a user named: it reads at most MaxBytes.
func ReadRaw(name string) ([]byte, error) { return ReadAtMost(name, MaxBytes) }

// ReadAtMost reads a file, a pipe or a device without decoding it. Its errors are an *fs.PathError,
// which may wrap a *TooLargeError or ErrNoWriter.
func ReadAtMost(name string, limit int64) ([]byte, error) {
	f, err := openWithTimeout(name, writerTimeout)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadFrom(f, name, limit)
}

// ReadFrom is ReadAtMost for a stream, such as standard input. name is for errors.
func ReadFrom(r io.Reader, name string, limit int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, &fs.PathError{Op: "read", Path: name, Err: &TooLargeError{Limit: limit}}
	}
	return data, nil
}

// openWithTimeout is like os.Open, with a timeout for named pipes, where os.Open waits until there is a writer.
// The programs catch Ctrl-C, so it would not end that wait.
func openWithTimeout(name string, wait time.Duration) (*os.File, error) {
	if info, err := os.Stat(name); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		return os.Open(name)
	}
	giveUp := time.AfterFunc(wait, func() {
		if writer, err := os.OpenFile(name, os.O_RDWR, 0); err == nil { // a writer ends the wait
			_ = writer.Close()
		}
	})
	f, err := os.Open(name)
	if !giveUp.Stop() && err == nil {
		_ = f.Close()
		return nil, &fs.PathError{Op: "read", Path: name, Err: ErrNoWriter}
	}
	return f, err
}
