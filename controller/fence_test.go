package controller

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestEveryStartOfAControllerIsANewEpoch(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	for want := int64(1); want <= 3; want++ {
		c := f.up()
		if got, err := c.Store.Epoch.Get(t.Context()); err != nil || got != want {
			t.Errorf("epoch %d, %v, want %d", got, err, want)
		}
		c.kill()
	}
}

func TestAControllerThatLostItsMemoryRecoversFromTheMarksAndDoesNothing(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.up()
	if o := c.apply(t.Context(), fleettest.Spec(3), "", true); o.err != nil || o.summary.GetFailed() != 0 {
		t.Fatalf("%v, %v", o.err, o.summary)
	}
	for range 3 { // runs that the agents remember and the new store will not
		c.kill()
		c = f.up()
		c.apply(t.Context(), fleettest.Spec(3), "", true)
	}
	c.kill()
	f.mu.Lock()
	a := f.agents["pve1"]
	a.fence = &homelabv1.Fence{Fleet: fleetName, Epoch: 7, Run: 40}
	a.vms[201].power = homelabv1.Power_POWER_STOPPED // so that there is a step to send
	a.vms[201].booted = false
	f.mu.Unlock()
	if err := os.RemoveAll(filepath.Join(f.Dir, "state")); err != nil {
		t.Fatal(err)
	}

	c = f.up()
	o := c.apply(t.Context(), fleettest.Spec(3), "", true)
	if o.err != nil || o.summary.GetFailed()+o.summary.GetRefused()+o.summary.GetSkipped() != 0 {
		t.Fatalf("%v, %v\n%s%s", o.err, o.summary, o.texts(homelabv1.EventKind_EVENT_KIND_STEP_FAILED), o.texts(homelabv1.EventKind_EVENT_KIND_NOTE))
	}
	if epoch, err := c.Store.Epoch.Get(t.Context()); err != nil || epoch != 8 {
		t.Errorf("epoch %d, %v", epoch, err)
	}
	f.well(3, 3)
	if o := c.apply(t.Context(), fleettest.Spec(3), "", true); o.err != nil || len(o.plan.GetSteps()) != 0 {
		t.Errorf("second: %v, %v", o.err, o.plan)
	}
	guests, err := c.Store.Guests.All(t.Context())
	if err != nil || len(guests) != 3 || guests["k3s-1"].UUID == "" || guests["k3s-1"].Made {
		t.Errorf("remembered again: %v, %v", guests, err)
	}
}

func TestAFreshControllerShowsTheAgentsInTheGossip(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.up()
	status, err := c.viewer.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true})
	if err != nil || len(status.GetHosts()) != 2 || status.GetFleet() != "" {
		t.Fatalf("%v, %v", status, err)
	}
	for _, h := range status.GetHosts() {
		if h.GetState() != homelabv1.HostState_HOST_STATE_ONLINE || h.GetObservation() == nil {
			t.Errorf("%s is %s: %s", h.GetName(), h.GetState(), h.GetReason())
		}
	}
}
