package cluster

import (
	"context"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
)

// oneVM is a driver that shows one VM.
type oneVM struct {
	*homelabv1.VirtualMachine
	exec func(*driverv1.ExecRequest) (*driverv1.ExecResponse, error)
}

func (d oneVM) Observe(context.Context, bool) (*driverv1.ObserveResponse, error) {
	return &driverv1.ObserveResponse{VmsKnown: fact.Yes(""), Vms: []*homelabv1.VirtualMachine{d.VirtualMachine}}, nil
}

func (d oneVM) Exec(_ context.Context, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
	return d.exec(req)
}

// newGuest returns guest k3s-1, with an SSH server that passes commands to run.
func newGuest(t *testing.T, run func(sshtest.Command) int) (*Steps, *homelabv1.GuestWant, *sshtest.Server) {
	t.Helper()
	keys, err := guest.OpenKeys(t.TempDir(), "pve1")
	if err != nil {
		t.Fatal(err)
	}
	key, err := keys.MakeHostKey("home", "k3s-1", 1)
	if err != nil {
		t.Fatal(err)
	}
	srv := sshtest.Start(t, guesttest.ParseKey(t, key.Private))
	srv.Lock()
	defer srv.Unlock()
	srv.User, srv.Authorized, srv.Run = "ubuntu", []ssh.PublicKey{keys.Agent().PublicKey()}, run
	want := &homelabv1.GuestWant{
		Identity: &homelabv1.Identity{Fleet: "home", Guest: "k3s-1", Generation: 1, Vmid: 201, Uuid: "1", Mark: "hl1"}, User: "ubuntu",
		Hardware: &homelabv1.Hardware{Nics: []*homelabv1.Nic{{Address: "127.0.0.1/8"}}},
	}
	vm := &homelabv1.VirtualMachine{Vmid: 201, Uuid: "1", Mark: "hl1", Readable: fact.Yes(""), Power: homelabv1.Power_POWER_RUNNING}
	return &Steps{Guests: &guest.Finder{Driver: oneVM{VirtualMachine: vm}, Keys: keys, SSHPort: srv.Port()}}, want, srv
}
