package textfile

import (
	"fmt"
	"io"
	"io/fs"
	"os"
)

// MaxBytes limits a file that has no limit of its own, such as a key or a configuration.
const MaxBytes = 16 << 20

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
// which may wrap a *TooLargeError.
func ReadAtMost(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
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
