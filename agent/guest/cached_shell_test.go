package guest

import (
	"context"
	"errors"
	"io"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/agent/guest/guesttest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
)

// newCachedShell returns a shell that stays open, on a server that answers with run.
func newCachedShell(t *testing.T, run func(sshtest.Command) int) *Shell {
	t.Helper()
	srv := sshtest.Start(t)
	key := sshtest.NewKey(t)
	srv.Lock()
	srv.Authorized = []ssh.PublicKey{key.PublicKey()}
	srv.Run = run
	srv.Unlock()
	conn, err := dialOne(t.Context(), Target{User: "root", Key: key}, []ssh.PublicKey{srv.HostKey()}, srv.Address())
	if err != nil {
		t.Fatal(err)
	}
	s := &Shell{conn: conn}
	s.EnableReuse()
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestScriptsShareOneRealShellAndLeaveNothingInIt(t *testing.T) {
	var channels atomic.Int32
	s := newCachedShell(t, func(c sshtest.Command) int {
		channels.Add(1)
		cmd := exec.CommandContext(t.Context(), "sh", "-c", c.Line)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = c.Stdin, c.Stdout, c.Stderr
		_ = cmd.Run()
		return cmd.ProcessState.ExitCode()
	})

	for _, c := range []struct {
		script, out string
		exit        int
	}{
		{"a='it'\\''s \"$nl\" \\n'\nprintf %s \"$a\"\nexit 3", `it's "$nl" \n`, 3},
		{`echo "[$a]"; echo oops >&2`, "[]\noops\n", 0},
		{"cat; nl=x line=y", "", 0},
		{"cat <<END\none\n\ntwo\nEND\n", "one\n\ntwo\n", 0},
		{"printf %9000s ''", strings.Repeat(" ", 9000), 0},
	} {
		res, err := s.Run(t.Context(), c.script, nil)
		if err != nil {
			t.Fatalf("%q: Run: %v", c.script, err)
		}
		if string(res.Stdout) != c.out {
			t.Errorf("%q: stdout = %q, want %q", c.script, string(res.Stdout), c.out)
		}
		if res.Exit != c.exit {
			t.Errorf("%q: exit code = %v, want %v", c.script, res.Exit, c.exit)
		}
	}

	if n := channels.Load(); n != 1 {
		t.Errorf("channels = %v, want 1", n)
	}
}

func TestCachedShellReportsSudoRefusal(t *testing.T) {
	s := newCachedShell(t, func(c sshtest.Command) int {
		_, _ = io.WriteString(c.Stderr, "sudo: a password is required\n")
		return 1
	})
	res, err := s.Run(t.Context(), "true", nil)
	if err != nil {
		t.Fatalf("Run: %v", err)
	}
	if res.Exit != 1 {
		t.Errorf("exit code = %v, want 1", res.Exit)
	}
	if got, want := Tail(res.Stderr, 1), "sudo: a password is required"; got != want {
		t.Errorf("stderr = %q, want %q", got, want)
	}
}

func TestLateOutputDoesNotReachNextScript(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	late := make(chan struct{})
	s := newCachedShell(t, guesttest.WithCachedShells(func(c sshtest.Command) int {
		script, _ := guesttest.Script(c)
		if script == "slow" {
			cancel()
			<-late
		}
		_, _ = io.WriteString(c.Stdout, script)
		return 0
	}))

	if _, err := s.Run(ctx, "slow", nil); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("a script that was given up: %v", err)
	}
	close(late)
	res, err := s.Run(t.Context(), "next", nil)
	if err != nil {
		t.Fatalf("Run: %v", err)
	}
	if string(res.Stdout) != "next" {
		t.Errorf("stdout = %q, want next", string(res.Stdout))
	}
}

// sudo writes its arguments into the guest's journal.
func TestScriptsAreNeverSudoArguments(t *testing.T) {
	answer := guesttest.WithCachedShells(func(sshtest.Command) int { return 0 })
	s := newCachedShell(t, func(c sshtest.Command) int {
		_, args, sudo := strings.Cut(c.Line, "sudo -n ")
		if !sudo {
			t.Errorf("command = %q, want it to use sudo", c.Line)
		}
		if strings.Contains(args, "uptime") {
			t.Errorf("arguments of sudo = %q, want it without uptime", args)
		}
		return answer(c)
	})
	s.conn.user = "ubuntu"
	for _, shell := range []*Shell{s, {conn: s.conn}} {
		if _, err := shell.Run(t.Context(), "uptime", nil); err != nil {
			t.Error(err)
		}
	}
}
