//go:build unix

package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestDeviceIsNotReadEndlessly(t *testing.T) {
	_, err := ReadAtMost("/dev/zero", 64<<10)
	if want := "read /dev/zero: is larger than the limit of 64 KiB"; err == nil || err.Error() != want {
		t.Errorf("ReadAtMost = %v, want %q", err, want)
	}
}

func TestPipeIsReadIfItHasAWriter(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := openWithTimeout(pipe, 50*time.Millisecond); !errors.Is(err, ErrNoWriter) {
		t.Errorf("without a writer: %v", err)
	}

	written := make(chan error)
	go func() { written <- os.WriteFile(pipe, []byte("a: 1\n"), 0o600) }()
	if got, err := ReadAtMost(pipe, 5); err != nil || string(got) != "a: 1\n" {
		t.Errorf("ReadAtMost = %q, %v, want what was written", got, err)
	}
	if err := <-written; err != nil {
		t.Error(err)
	}
}
