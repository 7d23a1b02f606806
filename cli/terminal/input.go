package terminal

import (
	"context"
	"os"

	"golang.org/x/term"

	"github.com/homeiac/homelab/internal/text/textfile"
)

// IsStream reports whether a file of the command line is standard input (-), a pipe or a device.
func IsStream(name string) bool {
	info, err := os.Stat(name)
	special := err == nil && !info.Mode().IsRegular() && !info.IsDir()
	return isStdin(name) || special
}

func isStdin(name string) bool { return name == "-" || name == "/dev/stdin" }

// ReadFile reads a file of the command line without decoding it, up to limit bytes. It returns when ctx ends.
// It reads a stream only once, and returns the same bytes again. After standard input is used up, questions
// go to the user's terminal, if there is one.
func (t *Terminal) ReadFile(ctx context.Context, name string, limit int64) ([]byte, error) {
	if t.stream != nil && name == t.streamName {
		return t.stream, nil
	}

	data, err := RunInterruptibly(ctx, func() ([]byte, error) {
		if isStdin(name) {
			return textfile.ReadFrom(t.In, "standard input", limit)
		}
		return textfile.ReadAtMost(name, limit)
	})
	if err == nil && IsStream(name) {
		t.streamName = name
		t.stream = data
	}

	tookStdin := err == nil && isStdin(name) && !t.InIsTerm
	if errOut, isFile := t.ErrOut.(*os.File); tookStdin && isFile && term.IsTerminal(int(errOut.Fd())) {
		if tty, err := os.Open("/dev/tty"); err == nil {
			t.In = tty
			t.InIsTerm = true
			t.lines = nil
		}
	}
	return data, err
}
