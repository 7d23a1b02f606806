package controller

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func (r *testController) mustHaveProblem(t *testing.T, id string, want bool) {
	t.Helper()
	if all := r.problems(t); slices.Contains(all, id) != want {
		t.Errorf("problems %v; want %s: %t", all, id, want)
	}
}

// newFleetAfterBadKernel returns a fleet whose web-1 has not booted after its update, and was recreated.
func newFleetAfterBadKernel(t *testing.T) (*fakeFleet, *testController) {
	t.Helper()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("web-1", "web-2", "pve3")
	f.failAt(homelabv1.Action_ACTION_BOOT)
	c.sendApply(t.Context(), updateOf())
	f.fail = nil
	f.mustBeOutdated("pve3", "web-2")
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_RECREATE, Guest: "web-1"}
	c.sendApply(t.Context(), &controllerv1.ApplyRequest{Operation: op, Yes: true, Destroy: []string{"web-1"}}).mustBeComplete(t)
	f.offerKernel("web-1")
	return f, c
}

func TestKernelThatDidNotBootIsBlockedUntilItsGuestRunsIt(t *testing.T) {
	t.Parallel()
	f, c := newFleetAfterBadKernel(t)
	for _, names := range [][]string{nil, {"web-2"}, {"pve3"}} {
		c.sendApply(t.Context(), updateOf(names...))
		f.mustBeOutdated("pve3", "web-1", "web-2")
	}
	c.mustHaveProblem(t, "update-failed:web-1", true)
	c.sendApply(t.Context(), updateOf("web-1")).mustBeComplete(t)
	c.mustHaveProblem(t, "update-failed:web-1", false)
	c.sendApply(t.Context(), updateOfAll()).mustBeComplete(t)
	f.mustBeOutdated()
}

func TestNewerKernelIsNotBlockedAndAPersonMayOverride(t *testing.T) {
	t.Parallel()
	f, c := newFleetAfterBadKernel(t)
	f.withLock(func() { f.agents["pve3"].system.offered = "6.14.9-1-pve" })
	c.sendApply(t.Context(), updateOf("pve3")).mustBeComplete(t)

	req := updateOf("web-2")
	req.Operation.Despite = []string{"web-1"}
	c.sendApply(t.Context(), req).mustBeComplete(t)
	if said := c.describeLastRun(t); !strings.Contains(said, "this unblocks kernel "+newKernel) {
		t.Errorf("want the run to say that the kernel is unblocked, got:\n%s", said)
	}
	f.mustBeOutdated("web-1")
	c.mustHaveProblem(t, "update-failed:web-1", false)
}

func TestHostIsOverdueWithoutARunAndItsDrainExcusesOneAbsence(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	host := f.agents["pve2"]
	f.offerKernel("pve2")
	f.withLock(func() { host.staysOff = true })
	c = f.runAndKillAt(t, c, updateOf("pve2"), "after reboot/pve2")
	c.mustHaveProblem(t, "host-overdue:pve2", false)
	f.clock.advance(21 * time.Minute)
	c.mustHaveProblem(t, "host-overdue:pve2", true)
	f.withLock(host.switchOn)
	c.mustHaveProblem(t, "host-overdue:pve2", false)
	f.withLock(host.switchOff)
	if all := c.problems(t); !slices.Contains(all, "host-silent:pve2") && !slices.Contains(all, "agent-gone:pve2") {
		t.Errorf("problems %v", all)
	}
}

func TestRebootAloneDoesNotFinishUpdate(t *testing.T) {
	t.Parallel()
	f, c := interruptedUpdate(t)
	f.withLock(f.agents["pve1"].switchOn)
	c.reconcileOnce(t)
	f.mustBeOutdated()
	if m := must(c.Store.Maintenance.All(t.Context()))[records.HostMachine("pve1")]; m.State != records.UpdateDone {
		t.Errorf("maintenance record = %+v, want the update done", m)
	}
}

func TestUpdateStopsAtAMachineThatRunsItsOldKernel(t *testing.T) {
	t.Parallel()
	for _, pair := range [][]string{{"pve1", "pve2"}, {"web-1", "web-2"}} {
		f, c := newUpdatableFleet(t, webSpec())
		f.offerKernel(pair...)
		f.stepHook = func(when, _ string, s *homelabv1.Step) {
			if when == "after" && s.GetAction() == homelabv1.Action_ACTION_STOP {
				f.eachSystem(func(_ string, system *fakeSystem) { system.installed = "" }) // somebody removes it at the console
				f.offerKernel(pair[0])
			}
		}

		c.sendApply(t.Context(), updateOf(pair...))
		if said := c.describeLastRun(t); !strings.Contains(said, "is not running kernel") {
			t.Errorf("want the run to report the old kernel, got:\n%s", said)
		}
		f.mustBeOutdated(pair...)
		c.mustHaveProblem(t, "update-failed:"+pair[0], true)
	}
}

func TestLaterStagesKeepToTheGuestsOfTheConfirmedPlan(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "web-3")
	f.beforeFirstStep(homelabv1.Action_ACTION_HOST_DOWNLOAD, func() { f.offerKernel("web-1", "web-2") })
	c.sendApply(t.Context(), updateOfAll())
	f.mustBeOutdated("web-1", "web-2")
}

func TestGuestThatMissesItsConfirmedUpdateIsAProblem(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "web-3")
	f.beforeFirstStep(homelabv1.Action_ACTION_HOST_DOWNLOAD, func() {
		f.withLock(func() {
			for _, vm := range f.agents["pve3"].vms {
				f.powerOff(vm)
			}
		})
	})
	c.sendApply(t.Context(), updateOfAll())
	c.mustHaveProblem(t, "update-failed:web-3", true)
}

func TestThreeMissedWindowsAndAHalfInstallationAreProblems(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, withOpenWindow(webSpec()))
	f.eachSystem(func(name string, s *fakeSystem) {
		s.unfinished = name == "pve2"
		if name == "web-1" {
			s.removals = []string{"libold"}
		}
	})
	for range 3 {
		c.mustHaveProblem(t, "update-left-out:web-1", false)
		c.reconcileOnce(t)
		f.clock.advance(24 * time.Hour)
	}
	c.mustHaveProblem(t, "update-left-out:web-1", true)
	c.mustHaveProblem(t, "install-unfinished:pve2", true)
	c.sendApply(t.Context(), updateOf("web-1", "pve2")).mustBeComplete(t)
	c.mustHaveProblem(t, "update-left-out:web-1", false)
	c.mustHaveProblem(t, "install-unfinished:pve2", false)
}

func TestPauseDuringUpdateFailsNoMachine(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("web-1")
	f.beforeFirstStep(homelabv1.Action_ACTION_STOP, func() { c.pauseNow(t, "not now") })
	c.sendApply(t.Context(), updateOf())
	f.clock.advance(time.Hour)
	c.mustHaveProblem(t, "update-failed:web-1", false)
}

func TestGuestsOfAHostThatNeedsNoMoreRebootAreStillUpdated(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "web-1")
	c = f.runAndKillAt(t, c, updateOfAll(), "after host_install/pve1")
	f.withLock(f.agents["pve1"].switchOn)
	c.reconcileOnce(t)
	f.mustBeOutdated()
	if got := f.rebootedHosts(); len(got) > 0 {
		t.Errorf("rebooted = %v, want none", got)
	}
	if got := c.problems(t); len(got) > 0 {
		t.Errorf("problems = %v, want none", got)
	}
}

func TestUpdateThatHasSentItsRebootIsNotRepeated(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1")
	c = f.runAndKillAt(t, c, updateOf("pve1"), "after reboot/pve1")
	f.withLock(func() { f.agents["pve1"].system.offered = "6.14.9-1-pve" })
	c.reconcileOnce(t)
	if got := f.rebootedHosts(); len(got) != 1 {
		t.Errorf("rebooted %v", got)
	}
}

func TestUpdateNeverRebootsGuestIntoBlockedKernel(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("web-1", "web-2")
	req := updateOf()
	req.NoRestart = true
	c.sendApply(t.Context(), req).mustBeComplete(t)
	f.failAt(homelabv1.Action_ACTION_BOOT)
	c.sendApply(t.Context(), updateOf("web-1"))
	c.sendApply(t.Context(), updateOf("web-2"))
	f.mustBeOutdated("web-2")
}

func TestDeletedGuestLeavesOnlyItsBlockedVersions(t *testing.T) {
	t.Parallel()
	f, c := newFleetAfterBadKernel(t)
	f.changeSystem("web-3", func(s *fakeSystem) { s.offered = "6.14.9-1-pve" })
	c.sendApply(t.Context(), updateOf("web-3")).mustBeComplete(t)
	mustHaveRecord := func(guest string, want bool) {
		t.Helper()
		if _, got := must(c.Store.Maintenance.All(t.Context()))[records.GuestMachine(guest)]; got != want {
			t.Errorf("%s has a maintenance record: %t; want %t", guest, got, want)
		}
	}

	text := regexp.MustCompile(`(?m)^  web-[13]:.*\n(    .*\n)*`).ReplaceAll(webSpec(), nil)
	o := c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: text, Yes: true, Prune: true, Destroy: []string{"web-1", "web-3"}})
	o.mustBeComplete(t)
	if !strings.Contains(o.plan.String(), "web-1 still blocks kernel") {
		t.Errorf("notes %v; want a warning about the block", o.plan.GetNotes())
	}
	mustHaveRecord("web-3", false)
	mustHaveRecord("web-1", true)
	c.mustHaveProblem(t, "update-failed:web-1", true)

	f.changeSystem("web-2", func(s *fakeSystem) { s.offered = "" }) // the override must also work without steps
	req := updateOf()
	req.Operation.Despite = []string{"web-1"}
	c.sendApply(t.Context(), req)
	mustHaveRecord("web-1", false)
	c.mustHaveProblem(t, "update-failed:web-1", false)
}

func TestGuestThatStopsBeforeItsRebootBlocksNothing(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("web-3")
	req := updateOf()
	req.NoRestart = true
	c.sendApply(t.Context(), req).mustBeComplete(t)
	f.withLock(func() { f.powerOff(f.agents["pve3"].vms[213]) })
	c.mustHaveProblem(t, "update-failed:web-3", false)
}

func TestProtectedGuestMissesNoWindow(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, withOpenWindow(webSpec()))
	f.changeSystem("web-1", func(s *fakeSystem) { s.removals = []string{"libold"} })
	passWindows := func() {
		for range 3 {
			c.reconcileOnce(t)
			f.clock.advance(24 * time.Hour)
		}
	}
	passWindows()
	f.withLock(func() {
		f.agents["pve1"].vms[211].protected = true
		f.agents["pve2"].vms[212].protected = true
	})
	f.offerKernel("web-2")
	passWindows()

	f.mustBeOutdated("web-2")
	c.mustHaveProblem(t, "update-left-out:web-1", false)
	if got := must(c.Store.Maintenance.All(t.Context()))[records.GuestMachine("web-2")].MissedWindows; got != 0 {
		t.Errorf("web-2 has missed %d windows; want 0", got)
	}
}
