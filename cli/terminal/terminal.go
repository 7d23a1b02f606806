// Package terminal reads what the user types, and prints tables, sentences and JSON. It knows nothing about their
// contents.
package terminal

import (
	"bufio"
	"io"
	"os"
	"time"

	"golang.org/x/term"
)

// Terminal is the input and output of a command.
type Terminal struct {
	In          io.Reader
	Out, ErrOut io.Writer
	// Format is table, json or yaml.
	Format    string
	Now       func() time.Time
	OutIsTerm bool // Out is a terminal whose cursor can be moved
	InIsTerm  bool
	colour    bool
	Columns   int
	lines     *bufio.Reader
	// stream is what ReadFile read from the pipe streamName.
	streamName string
	stream     []byte
}

// OpenTerminal returns a Terminal for the files, and detects their capabilities.
func OpenTerminal(in, out, errw *os.File) *Terminal {
	t := &Terminal{In: in, Out: out, ErrOut: errw, Now: time.Now, Columns: 80}
	t.InIsTerm = term.IsTerminal(int(in.Fd()))
	if term.IsTerminal(int(out.Fd())) {
		w, rows, err := term.GetSize(int(out.Fd()))
		if err == nil && w > 0 {
			t.Columns = w
		}
		able := os.Getenv("TERM") != "dumb"
		// A serial line reports no size, and would show nothing of a view that is redrawn.
		t.OutIsTerm = able && err == nil && w > 0 && rows > 0
		t.colour = able && os.Getenv("NO_COLOR") == ""
	}
	return t
}
