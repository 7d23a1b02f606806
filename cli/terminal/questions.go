package terminal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// SecretPrompt returns a function that asks for a secret without echo, or nil if the input is not a terminal.
func (t *Terminal) SecretPrompt() func(ctx context.Context, question string) (string, error) {
	in, ok := t.In.(*os.File)
	if !ok || !t.InIsTerm {
		return nil
	}

	return func(ctx context.Context, question string) (string, error) {
		// After Ctrl-C, ReadPassword is abandoned and does not restore the terminal. The shell would be left
		// without echo.
		fd := int(in.Fd())
		before, err := term.GetState(fd)
		if err != nil {
			return "", err
		}
		defer func() { _ = term.Restore(fd, before) }()

		fmt.Fprint(t.ErrOut, question)
		defer fmt.Fprintln(t.ErrOut)
		return RunInterruptibly(ctx, func() (string, error) {
			text, err := term.ReadPassword(fd)
			return string(text), err
		})
	}
}

// Confirm asks a question. Only y and yes mean yes.
func (t *Terminal) Confirm(ctx context.Context, question string) (bool, error) {
	fmt.Fprint(t.ErrOut, question)
	answer, err := t.ReadLine(ctx)
	return strings.EqualFold(answer, "y") || strings.EqualFold(answer, "yes"), err
}

// ErrDeclined means that the user has answered no. The command ends with exit code 1, but prints no error.
var ErrDeclined = errors.New("cancelled, nothing was done")

// RequireYes asks a question, and returns ErrDeclined unless the answer is yes.
func (t *Terminal) RequireYes(ctx context.Context, question string) error {
	yes, err := t.Confirm(ctx, question)
	if err == nil && !yes {
		return ErrDeclined
	}
	return err
}

// ReadLine reads one line. It returns when ctx ends: otherwise Ctrl-C at a question would do
// nothing.
func (t *Terminal) ReadLine(ctx context.Context) (string, error) {
	if t.lines == nil {
		t.lines = bufio.NewReader(t.In)
	}
	return RunInterruptibly(ctx, func() (string, error) {
		line, err := t.lines.ReadString('\n')
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return strings.TrimSpace(line), err
	})
}

// RunInterruptibly calls a function that cannot be interrupted, and returns when it is done or ctx ends. In the second
// case, the function keeps running until the process exits.
func RunInterruptibly[T any](ctx context.Context, do func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := do()
		done <- result{value, err}
	}()

	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}
