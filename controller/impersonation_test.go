package controller

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/test/expect"
)

// host returns the status that the controller shows for a host.
func (r *testController) host(t *testing.T, name string) *homelabv1.HostStatus {
	t.Helper()
	status, err := r.client.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true, Looks: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range status.GetHosts() {
		if h.GetName() == name {
			return h
		}
	}
	t.Fatalf("no host %s in %v", name, status.GetHosts())
	return nil
}

// mustDistrustHosts fails the test unless nothing is planned on the hosts, and the others go on.
func (r *testController) mustDistrustHosts(t *testing.T, text []byte, hosts ...string) {
	t.Helper()
	p, err := r.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: text})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range p.GetPlan().GetSteps() {
		for _, h := range hosts {
			if s.GetHost() == h {
				t.Errorf("%s is planned on %s, which was not seen", s.GetId(), h)
			}
		}
	}
}

func TestAgentClaimingAnotherHostIsDistrusted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.agents["pve3"].claimedHost = "pve1"
	c := f.startController()

	c.mustDistrustHosts(t, fleettest.Spec(3), "pve3")
	o := c.apply(t.Context(), fleettest.Spec(3), "", true)
	o.mustRun(t)
	if o.summary.GetSkipped() == 0 {
		t.Fatal("skipped = 0, want at least 1")
	}
	for _, s := range f.steps {
		if strings.Contains(s, "/pve3/") {
			t.Errorf("%s was done on a host that lies", s)
		}
	}

	h := c.host(t, "pve3")
	if answersState(h.GetState()) {
		t.Errorf("state = %s, want a host that does not answer", h.GetState())
	}
	expect.Contains(t, h.GetReason(), `the host agent of pve3 reports the name "pve1", so its responses are ignored`)
}

func answersState(s homelabv1.HostState) bool {
	return s == homelabv1.HostState_HOST_STATE_ONLINE || s == homelabv1.HostState_HOST_STATE_DEGRADED
}

func TestAgentWithCertificateOfAnotherHostIsDistrusted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	if h := c.hostAfterPlan(t, fleettest.Spec(2), "pve2"); !answersState(h.GetState()) {
		t.Fatalf("host = %v, want it to answer", h)
	}

	// pve1's agent answers at pve2's address, like a machine that has taken over that address.
	p := f.Peer("pve2")
	before := p.Address
	p.Address = f.Peer("pve1").Address
	f.SetPeer("pve2", p)

	c.mustDistrustHosts(t, fleettest.Spec(2), "pve2")
	h := c.host(t, "pve2")
	if answersState(h.GetState()) {
		t.Errorf("state = %s, want a host that does not answer", h.GetState())
	}
	expect.Contains(t, h.GetReason(), "should be agent@pve2 but is agent@pve1")
	if h.GetAddress() != before {
		t.Errorf("the address %s was taken from the gossip alone, it was %s", h.GetAddress(), before)
	}
}

// hostAfterPlan plans the Spec once, so that the hosts are known, and returns the status of a host.
func (r *testController) hostAfterPlan(t *testing.T, text []byte, name string) *homelabv1.HostStatus {
	t.Helper()
	if o := r.apply(t.Context(), text, "", true); o.err != nil {
		t.Fatal(o.err)
	}
	return r.host(t, name)
}

// The test falsifies everything that can be announced in the gossip.
func TestGossipKeyAloneCanOnlyMakeHostsLookUnreachable(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]gossip.Peer{
		"an address where nobody is":    {Name: "pve2", Role: pki.RoleAgent, Address: "127.0.0.1:1", Alive: true},
		"no address":                    {Name: "pve2", Role: pki.RoleAgent, Address: "nonsense", Alive: true},
		"a name of the resolver":        {Name: "pve2", Role: pki.RoleAgent, Address: "unix:///run/x.sock", Alive: true},
		"the controller's own address":  {Name: "pve2", Role: pki.RoleAgent, Address: "CONTROLLER", Alive: true},
		"that it is gone":               {Name: "pve2", Role: pki.RoleAgent, Alive: false, Since: time.Now()},
		"a host that nobody asked for":  {Name: "pve9", Role: pki.RoleAgent, Address: "127.0.0.1:1", Alive: true},
		"a host's name as a controller": {Name: "pve2", Role: pki.RoleController, Address: "127.0.0.1:1", Alive: true},
		"an unknown role":               {Name: "pve2", Role: "root", Address: "127.0.0.1:1", Alive: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(2)...)
			c := f.startController()
			if o := c.apply(t.Context(), fleettest.Spec(2), "", true); o.err != nil {
				t.Fatal(o.err)
			}
			steps := len(f.steps)

			if lie.Address == "CONTROLLER" {
				lie.Address = c.address
			}
			key := lie.Role + "/" + lie.Name
			if lie.Role == pki.RoleAgent && lie.Name == "pve2" {
				key = "pve2"
			}
			f.SetPeer(key, lie)

			o := c.apply(t.Context(), fleettest.Spec(2), "", true)
			o.mustRun(t)
			if o.summary.GetDone() != 0 {
				t.Errorf("done steps = %v, want 0", o.summary.GetDone())
			}
			if o.summary.GetFailed() != 0 {
				t.Errorf("failed steps = %v, want 0", o.summary.GetFailed())
			}
			if len(f.steps) != steps {
				t.Errorf("steps = %v, want %v of them", f.steps, steps)
			}
			if h := c.host(t, "pve2"); h.GetAddress() == lie.Address {
				t.Errorf("the address %s was taken from the gossip alone", h.GetAddress())
			}
		})
	}
}

func TestObservationNamesItsHost(t *testing.T) {
	t.Parallel()
	err := fleet.CheckObservedHost(&homelabv1.Observation{Host: "pve1"}, "pve2")
	expect.Error(t, err, errdefs.ErrDenied, "pve1", "pve2")
	if err := fleet.CheckObservedHost(nil, "pve2"); !errors.Is(err, errdefs.ErrDenied) {
		t.Error(err)
	}
}
