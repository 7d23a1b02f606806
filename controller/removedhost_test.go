package controller

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/test/expect"
)

// hostStatus returns a host's entry in the status, or nil.
func (r *testController) hostStatus(t *testing.T, name string) *homelabv1.HostStatus {
	t.Helper()
	resp, err := r.client.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, h := range resp.GetHosts() {
		if h.GetName() == name {
			return h
		}
	}
	return nil
}

// eventually waits for a condition that becomes true some time after the agents have received the current trust.
func (f *fakeFleet) eventually(holds func() bool) {
	for !holds() {
		select {
		case <-f.Sent:
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// revokeAgent waits until an agent's certificate is known, and revokes it.
func (r *testController) revokeAgent(t *testing.T, f *fakeFleet, host string) {
	t.Helper()
	f.eventually(func() bool {
		_, err := r.client.RevokeCertificate(t.Context(), &controllerv1.RevokeCertificateRequest{Holder: "agent@" + host})
		if err != nil && !errors.Is(err, errdefs.ErrNotFound) {
			t.Fatal(err)
		}
		return err == nil
	})
}

func TestHostThatWasRemovedIsShownAsLongAsTheSpecNamesIt(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.installIssuingCA()
	c := f.startController()
	if o := c.apply(t.Context(), fleettest.Spec(2), "", true); o.err != nil {
		t.Fatal(o.err)
	}
	if got := c.hostStatus(t, "pve3"); got.GetState() != homelabv1.HostState_HOST_STATE_ONLINE {
		t.Fatalf("pve3 = %v, want it online", got)
	}

	removed := records.HostMachine("pve3")
	if err := c.Store.Maintenance.Change(t.Context(), removed, func(m *records.Maintenance) { m.State = records.UpdateDone }); err != nil {
		t.Fatal(err)
	}

	c.revokeAgent(t, f, "pve2")
	c.revokeAgent(t, f, "pve3")
	// Both are alive in the gossip still, and pve2's agent runs on.
	if got := c.hostStatus(t, "pve3"); got != nil {
		t.Errorf("the Spec does not name it: %v", got)
	}
	got := c.hostStatus(t, "pve2")
	if got.GetState() != homelabv1.HostState_HOST_STATE_AGENT_GONE {
		t.Errorf("the Spec names it: got.State = %v, want HOST_STATE_AGENT_GONE", got.GetState())
	}
	expect.Contains(t, got.GetReason(), "apply a Spec that does not name it, or add it again: hlctl hosts add")

	// The host's last observation is forgotten, so that its VMIDs are free. That also applies after a restart of the controller.
	c.watcher.ObserveHosts(t.Context(), nil)
	if m, kept := must(c.Store.Maintenance.All(t.Context()))[removed]; kept {
		t.Errorf("pve3 has the maintenance record %+v; want none", m)
	}

	for range 2 {
		hosts, err := c.Store.Hosts.All(context.Background())
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := hosts["pve3"]; ok {
			t.Error("pve3 is still stored, want it forgotten")
		}
		if len(hosts) == 0 {
			t.Error("stored hosts is empty, want at least one")
		}
		if !c.Observer.All()["pve3"].LastSeen.IsZero() {
			t.Error("pve3 has a last observation, want none")
		}
		c.kill()
		c = f.startController()
	}
	got = c.hostStatus(t, "pve2")
	if got.GetState() != homelabv1.HostState_HOST_STATE_AGENT_GONE {
		t.Errorf("after a restart: got.State = %v, want HOST_STATE_AGENT_GONE", got.GetState())
	}
	expect.Contains(t, got.GetReason(), "removed")

	// After a new enrolment, the host works as before.
	f.stopAgent("pve3")
	f.Issue(f.CA, pki.RoleAgent, "pve3", time.Now(), time.Hour)
	f.startAgent("pve3")
	f.eventually(func() bool { return c.hostStatus(t, "pve3").GetState() == homelabv1.HostState_HOST_STATE_ONLINE })
}

func TestAgentThatMissedANewRootIsToldApartFromOneThatIsGone(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(2), "", true).mustBeComplete(t)
	other, err := pki.NextCA(f.CA.Certificate(), time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	f.stopAgent("pve2")
	f.Issue(other, pki.RoleAgent, "pve2", time.Now(), time.Hour)
	f.startAgent("pve2")
	f.eventually(func() bool { return c.hostStatus(t, "pve2").GetOtherRoot() })
	if reason := c.hostStatus(t, "pve2").GetReason(); !strings.HasSuffix(reason, " --replace") {
		t.Errorf("a plan would say: %s", reason)
	}
	f.stopAgent("pve2")
	f.eventually(func() bool { return !c.hostStatus(t, "pve2").GetOtherRoot() })
}

func TestExpiredAgentCertificateIsNamed(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(2), "", true).mustBeComplete(t)
	f.stopAgent("pve2")
	f.Issue(f.CA, pki.RoleAgent, "pve2", time.Now().Add(-time.Hour), time.Minute)
	f.startAgent("pve2")
	f.eventually(func() bool { return c.hostStatus(t, "pve2").GetCertificateExpired() != nil })
	c.mustHaveProblem(t, "agent-expired:pve2", true)
	if reason := c.hostStatus(t, "pve2").GetReason(); !strings.HasSuffix(reason, " --replace") {
		t.Errorf("a plan would say: %s", reason)
	}
	f.stopAgent("pve2")
	f.Issue(f.CA, pki.RoleAgent, "pve2", time.Now(), time.Hour)
	f.startAgent("pve2")
	f.eventually(func() bool { return c.hostStatus(t, "pve2").GetState() == homelabv1.HostState_HOST_STATE_ONLINE })
	if at := c.hostStatus(t, "pve2").GetCertificateExpired(); at != nil {
		t.Errorf("with a new certificate: %v", at)
	}
}
