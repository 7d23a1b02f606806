package guest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

// newTestServer returns a guest's SSH server, and a target whose key it accepts.
func newTestServer(t *testing.T) (*sshtest.Server, guest.Target) {
	s := sshtest.Start(t)
	key := sshtest.NewKey(t)
	s.User, s.Authorized = "ubuntu", []ssh.PublicKey{key.PublicKey()}
	s.Run = func(c sshtest.Command) int {
		_, _ = io.WriteString(c.Stdout, c.Line)
		return 0
	}
	return s, guest.Target{User: "ubuntu", Addresses: []string{"127.0.0.1"}, Port: s.Port(), HostKeys: []string{sshtest.AuthorizedKeyLine(s.HostKey())}, Key: key}
}

func TestDialClassifiesFailures(t *testing.T) {
	for _, tc := range []struct {
		name   string
		want   guest.FailureKind
		kind   errdefs.Kind
		mutate func(*sshtest.Server, *guest.Target)
	}{
		{
			name: "refused", want: guest.Refused, kind: errdefs.ErrUnavailable,
			mutate: func(s *sshtest.Server, _ *guest.Target) { s.Stop() },
		},
		{
			name: "another machine", want: guest.WrongHostKey, kind: errdefs.ErrDenied,
			mutate: func(_ *sshtest.Server, g *guest.Target) {
				g.HostKeys = []string{sshtest.AuthorizedKeyLine(sshtest.NewKey(t).PublicKey())}
			},
		},
		{
			name: "our key is not known there", want: guest.Auth, kind: errdefs.ErrUnavailable,
			mutate: func(_ *sshtest.Server, g *guest.Target) { g.Key = sshtest.NewKey(t) },
		},
		{
			name: "no host key is known", want: guest.NoHostKey, kind: errdefs.ErrUnavailable,
			mutate: func(_ *sshtest.Server, g *guest.Target) { g.HostKeys = nil },
		},
		{
			name: "no address is known", want: guest.NoAddress, kind: errdefs.ErrUnavailable,
			mutate: func(_ *sshtest.Server, g *guest.Target) { g.Addresses = nil },
		},
		{
			name: "nothing answers", want: guest.Filtered, kind: errdefs.ErrUnavailable,
			mutate: func(_ *sshtest.Server, g *guest.Target) {
				g.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, context.DeadlineExceeded }
			},
		},
		{
			name: "something else than SSH", want: guest.Broken, kind: errdefs.ErrUnavailable,
			mutate: func(_ *sshtest.Server, g *guest.Target) {
				g.Dial = func(context.Context, string, string) (net.Conn, error) {
					a, b := net.Pipe()
					go func() { _, _ = io.Copy(io.Discard, b) }()
					go func() {
						_, _ = io.WriteString(b, "HTTP/1.1 400 Bad Request\r\n\r\n")
						_ = b.Close()
					}()
					return a, nil
				}
			},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, target := newTestServer(t)
			tc.mutate(s, &target)

			_, err := guest.Dial(t.Context(), target)
			var se *guest.SSHError
			if !errors.As(err, &se) || se.Why != tc.want {
				t.Fatalf("got %v, want %s", err, tc.want)
			}
			if errdefs.KindOf(err) != tc.kind {
				t.Errorf("kind %q, want %q: %v", errdefs.KindOf(err), tc.kind, err)
			}
		})
	}
}

func TestDialTimesOutIfServerAcceptsButNeverAnswers(t *testing.T) {
	s, target := newTestServer(t)
	s.Lock()
	s.Mute = true
	s.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err := guest.Dial(ctx, target)
	var se *guest.SSHError
	if !errors.As(err, &se) || se.Why != guest.Timeout {
		t.Fatalf("got %v, want %s", err, guest.Timeout)
	}
}

func TestDialTriesSecondAddressAndReportsFurthestError(t *testing.T) {
	s, target := newTestServer(t)
	var tried []string
	target.Addresses = []string{"192.0.2.1", "127.0.0.1"}
	target.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		tried = append(tried, address)
		if strings.HasPrefix(address, "192.0.2.1") {
			return nil, context.DeadlineExceeded
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}

	c, err := guest.Dial(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	_ = c.Close()
	if len(tried) != 2 {
		t.Errorf("tried = %v, want 2 of them", tried)
	}

	target.Key = sshtest.NewKey(t)
	_, err = guest.Dial(t.Context(), target)
	var se *guest.SSHError
	if !errors.As(err, &se) || se.Why != guest.Auth {
		t.Errorf("got %v, want the failure of the second address (%d)", err, s.Port())
	}
}

func TestScriptsRunAsRootAndKeepInputOutputAndExitCode(t *testing.T) {
	s, target := newTestServer(t)
	const script = `printf '%s' "it's"; exit 7`
	s.Run = func(c sshtest.Command) int {
		got, ok := guesttest.Script(c)
		if !ok || got != script {
			_, _ = io.WriteString(c.Stderr, "unexpected: "+c.Line)
			return 99
		}
		_, _ = io.Copy(c.Stdout, c.Stdin)
		_, _ = io.WriteString(c.Stderr, "oops\n")
		return 7
	}
	sh, err := guest.Open(t.Context(), target, nil, nil, guest.Identity{})
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()

	res, err := sh.Run(t.Context(), script, strings.NewReader("secret"))
	if err != nil {
		t.Fatal(err)
	}
	if string(res.Stdout) != "secret" {
		t.Errorf("stdout = %q, want secret", string(res.Stdout))
	}
	if want := "oops\n"; string(res.Stderr) != want {
		t.Errorf("stderr = %q, want %q", string(res.Stderr), want)
	}
	if res.Exit != 7 {
		t.Errorf("exit code = %v, want 7", res.Exit)
	}
	if err := res.Check("run it"); err == nil || err.Error() != "run it: exit 7: oops" {
		t.Errorf("check: got %v, want the exit code and stderr", err)
	}
}

func TestArgumentsReachACommandAsTheyAre(t *testing.T) {
	s, target := newTestServer(t)
	sh, err := guest.Open(t.Context(), target, nil, nil, guest.Identity{})
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()

	var out bytes.Buffer
	argv := []string{"A=b", "-x", "two words", "it's", "$HOME;rm *", ""}
	exit, err := sh.RunCommand(t.Context(), argv, nil, &out, io.Discard)
	if err != nil {
		t.Fatalf("Command: %v", err)
	}
	if exit != 0 {
		t.Fatalf("exit code = %v, want 0", exit)
	}
	want := `sudo -n sh -c 'PATH=$PATH:/usr/local/sbin:/usr/local/bin; exec "$@"' sh 'A=b' '-x' 'two words' 'it'\''s' '$HOME;rm *' ''`
	if out.String() != want {
		t.Errorf("got  %s\nwant %s", out.String(), want)
	}
	_ = s
}

func TestHungCommandEndsWithItsContext(t *testing.T) {
	s, target := newTestServer(t)
	hang := make(chan struct{})
	defer close(hang)
	s.Run = func(c sshtest.Command) int {
		_, _ = io.WriteString(c.Stdout, "so far\n")
		<-hang
		return 0
	}
	sh, err := guest.Open(t.Context(), target, nil, nil, guest.Identity{})
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // the first output must arrive
	defer cancel()
	res, err := sh.Run(ctx, "sleep 1000", nil)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("Run: got %v, want ErrUnavailable", err)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Run: got %v, want context.DeadlineExceeded", err)
	}
	if string(res.Stdout) != "so far\n" {
		t.Errorf("output until then: %q", res.Stdout)
	}
}

func TestCommandNotStartedByHungGuestEndsWithItsContext(t *testing.T) {
	s, target := newTestServer(t)
	sh, err := guest.Open(t.Context(), target, nil, nil, guest.Identity{})
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()

	s.Lock()
	s.Hung = true
	s.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = sh.Run(ctx, ":", nil)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("Run: got %v, want ErrUnavailable", err)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Run: got %v, want context.DeadlineExceeded", err)
	}
}

// agent is a guest agent whose commands a function answers.
type agent struct {
	calls [][]string
	exec  func(*driverv1.ExecRequest) (*driverv1.ExecResponse, error)
}

func (a *agent) Exec(_ context.Context, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
	a.calls = append(a.calls, req.GetArgv())
	return a.exec(req)
}

func TestGuestAgentIsUsedWhenSSHFails(t *testing.T) {
	s, target := newTestServer(t)
	s.Stop()
	id := &homelabv1.Identity{Vmid: 201}
	a := &agent{exec: func(req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		if got := req.GetIdentity().GetVmid(); got != 201 {
			t.Errorf("identity VMID = %v, want 201", got)
		}
		return &driverv1.ExecResponse{Stdout: append([]byte("k3s-1\nabc\n"), req.GetStdin()...)}, nil
	}}

	sh, err := guest.Open(t.Context(), target, a, id, guest.Identity{Hostname: "k3s-1", MachineID: "abc"})
	if err != nil {
		t.Fatal(err)
	}
	if sh.SSHError() == nil {
		t.Error("SSH error is missing")
	}
	if got := sh.Conn(); got != nil {
		t.Errorf("conn = %v, want none", got)
	}
	if _, err := sh.Run(t.Context(), "x", bytes.NewReader(make([]byte, 2<<20))); !errors.Is(err, errdefs.ErrUnsupported) {
		t.Errorf("2 MiB through the guest agent: %v", err)
	}

	a.exec = func(*driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "QEMU guest agent is not running")
	}
	_, err = guest.Open(t.Context(), target, a, id, guest.Identity{})
	expect.ErrorText(t, "the error must tell both ways", err, "refused", "guest agent: QEMU guest agent is not running")
}

func TestWrongMachineRunsNothing(t *testing.T) {
	t.Run("host key", func(t *testing.T) {
		s, target := newTestServer(t)
		s.Run = func(c sshtest.Command) int { t.Errorf("ran %s", c.Line); return 0 }
		target.HostKeys = []string{sshtest.AuthorizedKeyLine(sshtest.NewKey(t).PublicKey())}
		if _, err := guest.Open(t.Context(), target, nil, nil, guest.Identity{}); !errors.Is(err, errdefs.ErrDenied) {
			t.Errorf("Open: got %v, want ErrDenied", err)
		}

		// The guest agent always leads to the right VM, so the shell uses it and reads the identity through it.
		a := &agent{exec: func(*driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
			return &driverv1.ExecResponse{Stdout: []byte("k3s-1\nabc\n")}, nil
		}}
		sh, err := guest.Open(t.Context(), target, a, nil, guest.Identity{Hostname: "k3s-1", MachineID: "abc"})
		if err != nil {
			t.Fatal(err)
		}
		if got := sh.Conn(); got != nil {
			t.Errorf("conn = %v, want none", got)
		}
		if !errors.Is(sh.SSHError(), errdefs.ErrDenied) {
			t.Errorf("SSHError: got %v, want ErrDenied", sh.SSHError())
		}

		for _, who := range []guest.Identity{{Hostname: "k3s-2"}, {MachineID: "other"}} {
			_, err := guest.Open(t.Context(), target, a, nil, who)
			expect.ErrorOf(t, fmt.Sprintf("%v", who), err, errdefs.ErrDenied, "another machine")
		}

		a.exec = func(*driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "QEMU guest agent is not running")
		}
		_, err = guest.Open(t.Context(), target, a, nil, guest.Identity{})
		if errdefs.KindOf(err) != errdefs.ErrDenied {
			t.Fatalf("both ways shut: got %v of kind %q, want kind %q", err, errdefs.KindOf(err), errdefs.ErrDenied)
		}
		if got, want := err.Error(), "is not running"; !strings.Contains(got, want) {
			t.Errorf("both ways shut: error = %q, want it to contain %q", got, want)
		}
	})

	for name, who := range map[string]guest.Identity{"hostname": {Hostname: "k3s-2"}, "machine-id": {MachineID: "other"}} {
		t.Run(name, func(t *testing.T) {
			s, target := newTestServer(t)
			s.Run = func(c sshtest.Command) int {
				script, _ := guesttest.Script(c)
				if want := "cat /proc/sys/kernel/hostname /etc/machine-id"; script != want {
					t.Errorf("script = %q, want %q", script, want)
				}
				_, _ = io.WriteString(c.Stdout, "k3s-1\nabc\n")
				return 0
			}
			if _, err := guest.Open(t.Context(), target, nil, nil, who); !errors.Is(err, errdefs.ErrDenied) {
				t.Errorf("Open: got %v, want ErrDenied", err)
			}
		})
	}
}

func TestTunnelLeadsThroughGuest(t *testing.T) {
	s, target := newTestServer(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		c, err := l.Accept()
		if err == nil {
			_, _ = io.WriteString(c, "hello")
			_ = c.Close()
		}
	}()

	s.Forward = map[string]string{"10.0.0.7": l.Addr().String()}
	c, err := guest.Dial(t.Context(), target)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	conn, err := c.DialContext(t.Context(), "tcp", "10.0.0.7:2379")
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(conn)
	if err != nil {
		t.Fatalf("ReadAll: %v", err)
	}
	if string(got) != "hello" {
		t.Errorf("content = %q, want hello", string(got))
	}
}
