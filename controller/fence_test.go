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
		c := f.startController()
		got, err := c.Store.Epoch.Get(t.Context())
		if err != nil {
			t.Fatalf("Epoch.Get: %v", err)
		}
		if got != want {
			t.Errorf("epoch = %v, want %v", got, want)
		}
		c.kill()
	}
}

func TestControllerRecoversLostStoreFromMarksWithoutChanges(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustFailNothing(t)

	for range 3 { // runs that the agents remember and the new store will not
		c.kill()
		c = f.startController()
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

	c = f.startController()
	o := c.apply(t.Context(), fleettest.Spec(3), "", true)
	o.mustComplete(t)
	epoch, err := c.Store.Epoch.Get(t.Context())
	if err != nil {
		t.Fatalf("Epoch.Get: %v", err)
	}
	if epoch != 8 {
		t.Errorf("epoch = %v, want 8", epoch)
	}
	f.mustBeHealthy(3, 3)

	c.apply(t.Context(), fleettest.Spec(3), "", true).mustPlanNothing(t)

	guests, err := c.Store.Guests.All(t.Context())
	if err != nil {
		t.Fatalf("remembered again: Guests.All: %v", err)
	}
	if len(guests) != 3 {
		t.Fatalf("remembered again: guests = %v, want 3 of them", guests)
	}
	if guests["k3s-1"].UUID == "" {
		t.Error("remembered again: guests[k3s-1].UUID is empty, want a value")
	}
	if guests["k3s-1"].TrackedSinceCreation {
		t.Error("remembered again: guests[k3s-1].Made = true, want false")
	}
}

func TestFreshControllerShowsTheAgentsInTheGossip(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	status, err := c.viewer.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true})
	if err != nil {
		t.Fatalf("Status: %v", err)
	}
	if len(status.GetHosts()) != 2 {
		t.Fatalf("status.Hosts = %v, want 2 of them", status.GetHosts())
	}
	if status.GetFleet() != "" {
		t.Fatalf("status.Fleet = %q, want none", status.GetFleet())
	}
	for _, h := range status.GetHosts() {
		if h.GetState() != homelabv1.HostState_HOST_STATE_ONLINE {
			t.Errorf("%s: State = %v, want HOST_STATE_ONLINE\n%s", h.GetName(), h.GetState(), h.GetReason())
		}
		if h.GetObservation() == nil {
			t.Errorf("%s: Observation is missing\n%s", h.GetName(), h.GetReason())
		}
	}
}
