package terminal

import (
	"context"
	"errors"
	"io"
	"runtime"
	"testing"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"
)

func TestSecretPromptRestoresEchoAfterCtrlC(t *testing.T) {
	keys, tty, err := pty.Open()
	if err != nil {
		t.Skipf("no terminal can be had here: %v", err)
	}
	defer keys.Close() // this also stops the pending read
	shows := func() bool {
		state, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS)
		if err != nil {
			t.Fatal(err)
		}
		return state.Lflag&unix.ECHO != 0
	}

	a := (&Terminal{In: tty, InIsTerm: true, ErrOut: io.Discard})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		_, err := a.SecretPrompt()(ctx, "Passphrase: ")
		done <- err
	}()
	for shows() {
		runtime.Gosched()
	}

	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("SecretPrompt = %v, want context.Canceled", err)
	}
	if !shows() {
		t.Error("what is typed in the shell afterwards is not seen")
	}
}
