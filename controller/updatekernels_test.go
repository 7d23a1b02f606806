package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func (f *fakeFleet) changeSystem(machine string, change func(*fakeSystem)) {
	f.eachSystem(func(name string, s *fakeSystem) {
		if name == machine {
			change(s)
		}
	})
}

func TestInstallationCancelsTheRebootOfItsHost(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, fleettest.Spec(3))
	f.offerKernel("pve1", "k3s-1", "pve2")
	f.beforeFirstStep(homelabv1.Action_ACTION_HOST_INSTALL, func() { f.changeSystem("pve1", func(s *fakeSystem) { s.pinned = true }) })
	c.sendApply(t.Context(), updateOfAll()).mustBeComplete(t)
	f.mustBeOutdated()
	f.clock.advance(time.Hour)
	if problems := c.problems(t); len(problems) > 0 {
		t.Errorf("problems = %v, want none", problems)
	}
	if got, want := f.rebootedHosts(), []string{"pve2"}; !slices.Equal(got, want) {
		t.Errorf("rebooted = %v, want %v", got, want)
	}
}

func TestOnlyAnotherKernelRebootsAHost(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.changeSystem("pve1", func(s *fakeSystem) { s.rebootRequired = true })
	f.changeSystem("pve2", func(s *fakeSystem) { s.offered = "6.8.12-9-pve" })
	c.sendApply(t.Context(), updateOfAll()).mustBeComplete(t)
	if len(f.rebootedHosts()) > 0 {
		t.Errorf("rebooted %v", f.rebootedHosts())
	}
}

func TestGuestWithoutItsModulesBootsNeitherAloneNorWithItsHost(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1")
	f.changeSystem("web-1", func(s *fakeSystem) {
		s.installed = newKernel
		s.obstacle = "it lacks nvidia"
	})
	c.sendApply(t.Context(), updateOf())
	c.sendApply(t.Context(), updateOfAll())
	f.mustBeOutdated("pve1", "web-1")
}

func TestUpdateNeverRemovesProxmox(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "pve2")
	f.changeSystem("pve2", func(s *fakeSystem) { s.removals = []string{"proxmox-ve"} })
	c.sendApply(t.Context(), updateOfAll())
	f.mustBeOutdated("pve1", "pve2")
}

func TestFailedRemovalOfKernelsIsOnlyAWarning(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.eachSystem(func(_ string, s *fakeSystem) { s.unneeded = []string{"6.8.12-9-pve"} })
	f.failAt(homelabv1.Action_ACTION_REMOVE_KERNELS)

	for _, names := range [][]string{{"web-1", "web-2"}, {"web-3", "pve3"}} {
		f.offerKernel(names...)
		o := c.sendApply(t.Context(), updateOfAll())
		said := c.describeLastRun(t)
		o.mustRun(t)
		if got := o.summary.GetFailed() + o.summary.GetSkipped(); got > 0 {
			t.Errorf("failed or skipped steps = %v, want 0", got)
		}
		expect.Contains(t, said, "old kernels of "+names[0]+" were not removed")
		f.mustBeOutdated()
	}

	if o := c.sendApply(t.Context(), updateOfAll()); len(o.plan.GetSteps()) > 0 {
		t.Errorf("a second update does %v", o.plan.GetSteps())
	}
}
