package agent

import (
	"cmp"
	"errors"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// TestLockedOutAgentRegainsAccessThroughGuestAgent runs the script of an adoption in
// a guest that has forgotten this agent's key.
func TestLockedOutAgentRegainsAccessThroughGuestAgent(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	svc, want := l.agents[0], l.guest(1)
	for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
		l.mustRun(1, a)
	}

	run := func(script string) string {
		t.Helper()
		if _, err := svc.guests.VMNow(t.Context(), want.GetIdentity()); err != nil { // asks whether its guest agent answers
			t.Fatal(err)
		}
		s := &execStream{ctx: t.Context()}
		err := svc.Exec(&agentv1.ExecRequest{Want: want, Argv: []string{"sh", "-c", script}}, s)
		if err != nil {
			t.Fatalf("Exec: %v", err)
		}
		if s.exit != 0 {
			t.Fatalf("exit code = %v, want 0: %v", s.exit, s.err.String())
		}
		return strings.TrimSpace(s.out.String())
	}

	vm, err := svc.guests.VMNow(t.Context(), want.GetIdentity())
	if err != nil {
		t.Fatal(err)
	}
	logsIn := func() error {
		target, err := svc.guests.Target(want, vm)
		if err != nil {
			return err
		}
		sh, err := guest.Open(t.Context(), target, nil, nil, guest.Identity{})
		if err != nil {
			return err
		}
		defer sh.Close()
		res, err := sh.Run(t.Context(), ":", nil)
		return cmp.Or(err, res.Check("become root"))
	}

	const file = "/home/ubuntu/.ssh/authorized_keys"
	run("echo 'ssh-ed25519 AAAAother other' >" + file)
	var refused *guest.SSHError
	if err := logsIn(); !errors.As(err, &refused) || refused.Why != guest.Auth {
		t.Fatalf("login without the agent's key: got %v, want an authentication failure", err)
	}

	if as := run(svc.guests.Keys.AuthorizeScript("nobody-here", "ubuntu")); as != "ubuntu" {
		t.Errorf("authorized user = %q, want ubuntu", as)
	}
	if err := logsIn(); err != nil {
		t.Error(err)
	}
	got := run("stat -c '%U %a' " + file + "; cat " + file)
	if want := "ubuntu 600\nssh-ed25519 AAAAother other\n" + svc.guests.Keys.AgentLine(); got != want {
		t.Errorf("owner, mode and content of authorized_keys = %q, want %q", got, want)
	}
}
