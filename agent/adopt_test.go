package agent

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/agent/guest/guesttest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

// An adoption changes nothing but the mark and the authorized keys.
func TestAdoptWritesMarkAndAuthorizesAgent(t *testing.T) {
	w := newWorld(t)
	vm := w.addRunningVM()
	vm.Addresses = []string{"127.0.0.1"}
	w.setGuestAgent(true)
	w.setVM(201, "description", "")
	w.setVM(201, "net0", "virtio=BC:24:11:00:00:09,bridge=vmbr0")

	srv := w.startGuestSSH(func(c sshtest.Command) int { return 0 })
	srv.Lock()
	mine := srv.Authorized
	srv.Authorized = nil
	srv.Unlock()
	key, _, err := w.svc.guests.Keys.HostKey("home", "k3s-1", 1)
	if err != nil {
		t.Fatal(err)
	}

	const machineID = "0123456789abcdef0123456789abcdef"
	ignoresKey := false // whether its SSH server looks elsewhere for keys
	var scripts []string
	w.answerExec(func(req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		script := req.GetArgv()[2]
		scripts = append(scripts, script)
		switch {
		case strings.HasPrefix(script, "cat /etc/machine-id"):
			return &driverv1.ExecResponse{Stdout: []byte(machineID + "\n" + key.Public + " root@it\n-----BEGIN OPENSSH PRIVATE KEY-----\n")}, nil
		case script == w.svc.guests.Keys.AuthorizeScript("ubuntu"):
			if !ignoresKey {
				srv.Lock()
				srv.Authorized, srv.Drops = mine, 1 // the failed login has earned a penalty
				srv.Unlock()
			}
			return &driverv1.ExecResponse{Stdout: []byte("ubuntu\n")}, nil
		}
		return &driverv1.ExecResponse{}, nil
	})

	req := w.request(adoptStep)
	req.Want.Identity.Generation = 0
	req.Want.Identity.Mark = "hl1:home:k3s-1:0:abcd"
	s, err := w.runStep(req)
	if err != nil {
		t.Fatalf("adopt: %v", err)
	}
	if got, want := s.calls(), []string{"qm set", "guest authorize"}; !slices.Equal(got, want) {
		t.Fatalf("calls = %q, want %q", got, want)
	}
	if !s.result.GetChanged() {
		t.Fatal("changed = false, want true")
	}

	l := s.result.GetLearned()
	if got, want := l.GetHostKeys(), []string{key.Public}; !slices.Equal(got, want) {
		t.Errorf("host keys = %q, want %q", got, want)
	}
	if got := l.GetMachineId(); got != machineID {
		t.Errorf("machine id = %v, want %v", got, machineID)
	}
	if got, want := l.GetAddresses(), []string{"127.0.0.1"}; !slices.Equal(got, want) {
		t.Errorf("addresses = %q, want %q", got, want)
	}
	if got := l.GetUser(); got != "ubuntu" {
		t.Errorf("user = %q, want ubuntu", got)
	}
	if got := l.GetMacs(); len(got) != 1 {
		t.Errorf("MACs = %v, want 1", got)
	}
	expect.Contains(t, s.result.GetText(), "key was added to ~ubuntu/.ssh/authorized_keys")
	if len(scripts) != 2 {
		t.Fatalf("scripts = %v, want 2 of them", scripts)
	}
	if strings.ContainsAny(scripts[0], ">|") {
		t.Errorf("first script = %q, want one that only reads", scripts[0])
	}

	s, err = w.runStep(req)
	if err != nil {
		t.Fatalf("again: %v", err)
	}
	expect.None(t, "again: calls", s.calls())
	expect.Contains(t, s.result.GetText(), "the host agent can log in over SSH")

	srv.Lock()
	srv.Authorized = []ssh.PublicKey{guesttest.ParseKey(t, key.Private).PublicKey()}
	ignoresKey = true
	srv.Unlock()
	s, err = w.runStep(req)
	if err != nil {
		t.Fatalf("its SSH server looks elsewhere: %v", err)
	}
	expect.Contains(t, s.result.GetText(), "add this line to ~ubuntu/.ssh/authorized_keys in the guest: "+w.svc.guests.Keys.AgentLine())

	w.answerExec(func(*driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "qm guest exec: Agent error: Command guest-exec has been disabled: the command is not allowed")
	})
	s, err = w.runStep(req)
	if err != nil {
		t.Fatalf("its guest agent runs no commands: %v", err)
	}
	expect.Contains(t, s.result.GetText(), "guest-exec is blocked")

	req.Want.HostKeys = []string{key.Public}
	s, err = w.runStep(req)
	if err != nil {
		t.Fatalf("its host key is recorded: %v", err)
	}
	expect.Contains(t, s.result.GetText(), "start a host that the guest ran on", w.svc.guests.Keys.AgentLine())

	w.setGuestAgent(false)
	s, err = w.runStep(req)
	if err != nil {
		t.Fatalf("its agent mute: %v", err)
	}
	if s.result.GetChanged() {
		t.Error("its agent mute: changed = true, want false")
	}
	expect.None(t, "its agent mute: calls", s.calls())
	expect.Contains(t, s.result.GetText(), "so the SSH host keys are unknown")

	req.Want.Identity.Mark = "hl1:home:k3s-1:0:ffff"
	_, err = w.runStep(req)
	if !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("another mark: got %v, want ErrRefused", err)
	}
	if got, want := vm.Mark, "hl1:home:k3s-1:0:abcd"; got != want {
		t.Errorf("another mark: mark = %q, want %q", got, want)
	}
}
