// Package sshexec runs commands over an existing SSH connection. No call outlasts its context,
// whatever the remote side does. Callers open the connection and decide which host keys to trust.
package sshexec

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	// closeTimeout is how long the remote side has to close a canceled command's session.
	closeTimeout      = time.Second
	keepaliveInterval = 10 * time.Second
	keepaliveTimeout  = 15 * time.Second
	// outputLimit limits what an Output keeps, in bytes.
	outputLimit = 4 << 20
)

// Command is one command line for the remote login shell. The streams can be nil.
type Command struct {
	Line           string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// OnUnreachable is called repeatedly while the machine does not answer, with the time so far. Its error closes the
	// connection, and becomes the result of Run. By default, the connection is closed after keepaliveTimeout.
	OnUnreachable func(time.Duration) error
}

// ErrorTexts holds the prefixes that Run puts before the cause in its errors.
type ErrorTexts struct {
	// StartTimeout is used if the context ends before the command starts. StartFailed is used if
	// the command cannot start for another reason.
	StartTimeout, StartFailed string
	// Timeout is used if the context ends while the command runs. Disconnected is used if the
	// connection is lost.
	Timeout, Disconnected string
}

// Run runs a command and returns its exit code, which is 128 or more if a signal killed it, as in a
// shell. An error is ErrUnavailable, and means that the result is unknown. When ctx ends, Run
// closes the session, and closes the connection too if the remote side does not respond. Processes
// that the command started may keep running.
func Run(ctx context.Context, client *ssh.Client, c Command, texts ErrorTexts) (exit int, err error) {
	if c.OnUnreachable == nil {
		c.OnUnreachable = func(silence time.Duration) error {
			if silence < keepaliveTimeout {
				return nil
			}
			return noAnswerError(texts.Disconnected, errUnresponsive)
		}
	}

	watch, end := context.WithCancelCause(ctx)
	defer end(nil)
	go keepalive(watch, client, c.OnUnreachable, end)

	exit, err = runSession(watch, client, c, texts)
	if err != nil && ctx.Err() == nil && watch.Err() != nil {
		return 0, context.Cause(watch)
	}
	return exit, err
}

func runSession(ctx context.Context, client *ssh.Client, c Command, texts ErrorTexts) (exit int, err error) {
	session, err := openSession(ctx, client)
	switch {
	case err != nil && ctx.Err() != nil:
		return 0, noAnswerError(texts.StartTimeout, ctx.Err())
	case err != nil:
		return 0, noAnswerError(texts.StartFailed, err)
	}
	defer func() { _ = session.Close() }()
	session.Stdin, session.Stdout, session.Stderr = c.Stdin, c.Stdout, c.Stderr

	done := make(chan struct{})
	defer close(done)
	stop := context.AfterFunc(ctx, func() {
		_ = session.Close()
		select {
		case <-done:
		case <-time.After(closeTimeout):
			// Closing the connection works even if the machine hangs.
			_ = client.Close()
		}
	})
	defer stop()

	if err = session.Start(c.Line); err == nil {
		// Wait returns io.EOF if the command succeeded before all its input was sent. A lost connection gives another error.
		if err = session.Wait(); err == io.EOF { //nolint:errorlint // a wrapped EOF is a failure of c.Stdin
			err = nil
		}
	}

	var status *ssh.ExitError
	switch {
	case err == nil:
		return 0, nil
	case errors.As(err, &status):
		return status.ExitStatus(), nil // 128 plus the signal number for a killed command
	case ctx.Err() != nil:
		return 0, noAnswerError(texts.Timeout, ctx.Err())
	}
	return 0, noAnswerError(texts.Disconnected, err)
}

// openSession opens a session, and gives up when ctx ends, because a hung machine never answers. It
// uses a goroutine because closing the connection is not enough: if the connection ends at that
// moment, x/crypto/ssh waits for the answer forever.
func openSession(ctx context.Context, client *ssh.Client) (*ssh.Session, error) {
	type opened struct {
		session *ssh.Session
		err     error
	}
	done := make(chan opened, 1)
	go func() {
		session, err := client.NewSession()
		done <- opened{session, err}
	}()

	select {
	case o := <-done:
		return o.session, o.err
	case <-ctx.Done():
		_ = client.Close()
		return nil, ctx.Err()
	}
}

func noAnswerError(what string, err error) error {
	return errdefs.Unknownf("%s: %w", what, Cause(err))
}

// errUnresponsive explains why this side closed a connection.
var errUnresponsive = errors.New("the machine stopped responding")

// Cause returns err, unless err only says that this side closed the connection. It then returns the
// real reason: the machine stopped answering.
func Cause(err error) error {
	if rpc.ClosedLocally(err) {
		return errUnresponsive
	}
	return err
}

// keepalive pings sshd until ctx ends, because a machine that hangs or has lost its power does not close its connections.
func keepalive(ctx context.Context, client *ssh.Client, onUnreachable func(time.Duration) error, giveUp func(error)) {
	for sleep.For(ctx, keepaliveInterval) {
		sent := time.Now()
		unanswered, answered := context.WithCancel(ctx)
		go func() {
			defer answered()
			_, _, _ = client.SendRequest("keepalive@openssh.com", true, nil) // the command notices a lost connection
		}()

		for sleep.For(unanswered, keepaliveTimeout/3) {
			if err := onUnreachable(time.Since(sent)); err != nil {
				giveUp(err)
				_ = client.Close()
			}
		}
	}
}

// Output keeps the beginning of a stream and drops the rest. Without a Limit, the stream's end replaces the last part of what
// is kept, because a program that fails says why at its end.
type Output struct {
	Limit int // bytes; 0 means 4 MiB
	buf   bytes.Buffer
	end   []byte // of what was dropped
}

const endBytes = 256 << 10

func (o *Output) Write(p []byte) (int, error) {
	kept := min(len(p), cmp.Or(o.Limit, outputLimit)-o.buf.Len())
	o.buf.Write(p[:kept])
	if o.Limit == 0 {
		o.end = append(o.end, p[kept:]...)
		o.end = o.end[max(0, len(o.end)-endBytes):]
	}
	return len(p), nil
}

// Bytes returns the output that was kept.
func (o *Output) Bytes() []byte {
	kept := o.buf.Bytes()
	copy(kept[len(kept)-len(o.end):], o.end)
	return kept
}
