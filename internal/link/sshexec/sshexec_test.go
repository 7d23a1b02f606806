package sshexec

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
)

var errorTexts = ErrorTexts{StartTimeout: "slow", StartFailed: "not begun", Timeout: "late", Disconnected: "lost"}

// connect returns a client of s over a pipe, which a synctest bubble can wait for. Once
// off is set, the server sends nothing more, as after a power cut.
func connect(t *testing.T, s *sshtest.Server) (client *ssh.Client, off *atomic.Bool) {
	t.Helper()
	key := sshtest.NewKey(t)
	s.Authorized = []ssh.PublicKey{key.PublicKey()}
	near, far := net.Pipe()
	off = new(atomic.Bool)
	go s.Serve(newBufferedConn(far, off))
	conn, chans, reqs, err := ssh.NewClientConn(newBufferedConn(near, new(atomic.Bool)), "pipe", &ssh.ClientConfig{
		User: "root", Auth: []ssh.AuthMethod{ssh.PublicKeys(key)}, HostKeyCallback: ssh.FixedHostKey(s.HostKey()),
	})
	if err != nil {
		t.Fatal(err)
	}
	client = ssh.NewClient(conn, chans, reqs)
	t.Cleanup(func() { _ = client.Close() })
	return client, off
}

// bufferedConn is a pipe on which both ends may write at once, as SSH does at first.
type bufferedConn struct {
	net.Conn
	out    chan []byte
	closed chan struct{}
	close  func() // once
}

func newBufferedConn(c net.Conn, off *atomic.Bool) net.Conn {
	b := bufferedConn{Conn: c, out: make(chan []byte, 1000), closed: make(chan struct{})}
	b.close = sync.OnceFunc(func() { close(b.closed) })
	go func() {
		for {
			select {
			case p := <-b.out:
				if !off.Load() {
					_, _ = c.Write(p)
				}
			case <-b.closed:
				return
			}
		}
	}()
	return b
}

func (b bufferedConn) Write(p []byte) (int, error) {
	b.out <- bytes.Clone(p)
	return len(p), nil
}

func (b bufferedConn) Close() error {
	b.close()
	return b.Conn.Close()
}

func TestCommandHasInputOutputAndExitCode(t *testing.T) {
	s := sshtest.Start(t)
	s.Run = func(c sshtest.Command) int {
		_, _ = io.Copy(c.Stdout, c.Stdin)
		_, _ = io.WriteString(c.Stderr, c.Line)
		return 7
	}

	var out, errs Output
	client, _ := connect(t, s)
	code, err := Run(t.Context(), client, Command{Line: "a 'b'", Stdin: strings.NewReader("in"), Stdout: &out, Stderr: &errs}, errorTexts)
	if err != nil {
		t.Fatalf("Run: %v", err)
	}

	if code != 7 {
		t.Errorf("exit code = %v, want 7", code)
	}
	if got, want := string(out.Bytes()), "in"; got != want {
		t.Errorf("stdout = %q, want %q", got, want)
	}
	if got, want := string(errs.Bytes()), "a 'b'"; got != want {
		t.Errorf("stderr = %q, want %q", got, want)
	}
}

// x/crypto/ssh reports a signal's number. If it stopped doing so, a killed command would count as successful.
func TestSignalBecomesShellExitCode(t *testing.T) {
	for name, want := range map[string]int{"TERM": 143, "KILL": 137, "unheard of": 128} {
		s := sshtest.Start(t)
		s.Signal = name
		client, _ := connect(t, s)
		code, err := Run(t.Context(), client, Command{Line: "x"}, errorTexts)
		if err != nil {
			t.Fatalf("%s: Run: %v", name, err)
		}
		if code != want {
			t.Errorf("%s: exit code = %v, want %v", name, code, want)
		}
	}
}

func TestRunReturnsWithinItsTimeouts(t *testing.T) {
	for name, tc := range map[string]struct {
		before, during bool // when the server loses power
		limit, takes   time.Duration
		word           string
		closed         bool
	}{
		"a machine that hangs begins nothing":   {before: true, limit: time.Second, takes: time.Second, word: "slow", closed: true},
		"and is given up before the deadline":   {before: true, limit: time.Hour, takes: keepaliveInterval + keepaliveTimeout, word: "lost", closed: true},
		"a command that does not end":           {limit: time.Minute, takes: time.Minute, word: "late"},
		"a machine that hangs while it runs it": {during: true, limit: time.Hour, takes: keepaliveInterval + keepaliveTimeout, word: "lost", closed: true},
		"and does not let go":                   {during: true, limit: 12 * time.Second, takes: 12*time.Second + closeTimeout, word: "late", closed: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := sshtest.Start(t) // its listener is outside the synctest bubble
			synctest.Test(t, func(t *testing.T) {
				over := make(chan struct{})
				defer close(over)
				client, off := connect(t, s)
				off.Store(tc.before)
				s.Run = func(c sshtest.Command) int {
					_, _ = io.WriteString(c.Stdout, "begun")
					<-over
					return 0
				}

				begun := writer(func() { off.Store(tc.during) })
				ctx, cancel := context.WithTimeout(t.Context(), tc.limit)
				defer cancel()
				began := time.Now()
				_, err := Run(ctx, client, Command{Line: "x", Stdout: begun}, errorTexts)

				if !errors.Is(err, errdefs.ErrUnavailable) || !strings.HasPrefix(err.Error(), tc.word+": ") {
					t.Errorf("Run = %v, want ErrUnavailable with the prefix %q", err, tc.word)
				}
				if got := time.Since(began); got != tc.takes {
					t.Errorf("duration = %v, want %v", got, tc.takes)
				}
				if want := tc.word != "lost"; errors.Is(err, context.DeadlineExceeded) != want {
					t.Errorf("%v: the time was over %v", err, want)
				}
				if _, _, err := client.SendRequest("keepalive@openssh.com", true, nil); (err != nil) != tc.closed {
					t.Errorf("the connection after it: %v", err)
				}
			})
		})
	}
}

type writer func()

func (w writer) Write(p []byte) (int, error) { w(); return len(p), nil }

func TestOutputTruncatesWithoutWriteError(t *testing.T) {
	var o Output
	for range 5 {
		if n, err := o.Write(bytes.Repeat([]byte("x"), 1<<20)); n != 1<<20 || err != nil {
			t.Fatalf("Write = %d, %v, want all of 1 MiB accepted", n, err)
		}
	}
	if len(o.Bytes()) != outputLimit {
		t.Errorf("stored bytes = %d, want %d", len(o.Bytes()), outputLimit)
	}
}

// hungConn is a dead connection that never reports its end, even after Close.
type hungConn struct{ ssh.Conn }

func (hungConn) OpenChannel(string, []byte) (ssh.Channel, <-chan *ssh.Request, error) { select {} }
func (hungConn) Close() error                                                         { return net.ErrClosed }

func TestUnansweredSessionTimesOut(t *testing.T) {
	client := &ssh.Client{Conn: hungConn{}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Run(ctx, client, Command{Line: "true"}, errorTexts); !errors.Is(err, errdefs.ErrUnavailable) || !strings.Contains(err.Error(), errorTexts.StartTimeout) {
		t.Errorf("Run = %v, want ErrUnavailable with %q", err, errorTexts.StartTimeout)
	}
}

func TestClosedConnectionIsNotReportedAsCause(t *testing.T) {
	for _, err := range []error{&net.OpError{Op: "read", Net: "tcp", Err: net.ErrClosed}, errors.New("ssh: write tcp: use of closed network connection")} {
		if got, want := Cause(err).Error(), "the machine stopped responding"; got != want {
			t.Errorf("Cause(%v) = %q, want %q", err, got, want)
		}
	}

	if err := Cause(io.EOF); !errors.Is(err, io.EOF) {
		t.Errorf("Cause(EOF) = %v, want EOF", err)
	}
	if got := Cause(nil); got != nil {
		t.Errorf("Cause(nil) = %v, want nil", got)
	}
}

func TestCommandMaySucceedWithoutReadingInput(t *testing.T) {
	s := sshtest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		s.Run = func(sshtest.Command) int {
			synctest.Wait() // until the client is blocked in a write
			return 0
		}
		client, _ := connect(t, s)
		input := bytes.NewReader(make([]byte, 8<<20)) // more than SSH buffers
		if exit, err := Run(t.Context(), client, Command{Line: "true", Stdin: input}, errorTexts); exit != 0 || err != nil {
			t.Errorf("Run = %d, %v, want success", exit, err)
		}
	})
}
