package controller

import (
	"context"
	"testing"
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestProtectionThatIsSetDuringARunStopsTheRecreation(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stopSecondServer()
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "after" && s.GetAction() == homelabv1.Action_ACTION_SAVE {
			f.withLock(func() { f.agents["pve2"].vms[202].protected = true })
		}
	}

	o := c.apply(t.Context(), specWithDataDisk(), "", true)
	expect.Contains(t, o.failures(), "protection")
	expect.Equal(t, "destroyed", f.hasRunStep("destroy"), false)
}

// backupAgent reports each stopped VM as locked by a backup.
type backupAgent struct{ *fakeAgent }

func (a backupAgent) Observe(ctx context.Context, req *agentv1.ObserveRequest) (*agentv1.ObserveResponse, error) {
	resp, err := a.fakeAgent.Observe(ctx, req)
	for _, vm := range resp.GetObservation().GetVms() {
		if vm.GetPower() == homelabv1.Power_POWER_STOPPED {
			vm.Lock = "backup"
			a.f.clock.advance(10 * time.Second)
		}
	}
	return resp, err
}

func TestLockedGuestIsAwaitedAndThenSkipped(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.tune = func(c *Controller) {
		c.watcher.ObserveEvery = time.Hour
		c.engine.Timing.GuestBusy = time.Minute
	}
	newAppliedCluster(t, f).kill()
	f.stopSecondServer()
	f.stopAgent("pve2")
	f.wrap = func(a *fakeAgent) agentv1.AgentServiceServer { return backupAgent{a} }
	f.startAgent("pve2")
	c := f.startController()
	deadline := f.clock.now().Add(time.Minute)

	o := c.apply(t.Context(), specWithDataDisk(), "", true)
	o.mustPlanNothing(t)
	expect.Contains(t, o.texts(homelabv1.EventKind_EVENT_KIND_WAITING), "locked (backup)")
	expect.Equal(t, "skipped", o.summary.GetSkipped(), 1)
	expect.Equal(t, "the wait was used up", f.clock.now().After(deadline), true)
}
