package controller

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/test/expect"
)

// sharedHost returns a fleet whose pve1 has a new kernel, the only server k3s-1, and trial-1 of a second Spec.
func sharedHost(t *testing.T) (*fakeFleet, *testController) {
	t.Helper()
	f, c := newUpdatableFleet(t, fleettest.Spec(1))
	c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: plainSpec("trial", 220, 1), Yes: true, NewSpec: "trial"}).mustBeComplete(t)
	f.offerKernel("pve1")
	f.withLock(func() { f.steps = nil })
	return f, c
}

// refuseSteps makes the agents refuse the steps with these ids.
func (f *fakeFleet) refuseSteps(ids ...string) {
	f.fail = func(s *homelabv1.Step) error {
		if slices.Contains(ids, s.GetId()) {
			return errdefs.Errorf(errdefs.ErrRefused, "a backup is running")
		}
		return nil
	}
}

func (f *fakeFleet) mustBeOffOnPve1(want ...string) {
	f.T.Helper()
	var got []string
	f.withLock(func() {
		for _, vm := range f.agents["pve1"].vms {
			if vm.power != homelabv1.Power_POWER_RUNNING {
				got = append(got, vm.name)
			}
		}
	})
	slices.Sort(got)
	if !slices.Equal(got, want) {
		f.T.Errorf("stopped guests are %v, want %v; steps: %v", got, want, f.steps)
	}
}

// mustBeRolledBack wants all guests to run on a host that has not rebooted, and the failure to be reported.
func (f *fakeFleet) mustBeRolledBack(t *testing.T, c *testController) {
	t.Helper()
	f.mustBeOffOnPve1()
	if drains := must(c.Store.Drains.All(t.Context())); len(drains)+len(f.rebootedHosts()) > 0 {
		t.Errorf("drained %v and rebooted %v, want neither", drains, f.rebootedHosts())
	}
	if ids := c.problems(t); !strings.Contains(fmt.Sprint(ids), "goal-failed") {
		t.Errorf("problems are %v, want goal-failed", ids)
	}
}

func (r *testController) problemList(t *testing.T) problem.List {
	t.Helper()
	return problem.Of(must(r.watcher.Status(t.Context(), rpc.ProbeGuests)), r.Now())
}

func TestHostUpdateThatFailsBeforeItsRebootRestoresService(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"install/pve1/k3s-1", "install/pve1/trial-1", "stop/pve1/k3s-1", "stop/pve1/trial-1", "reboot/pve1"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			f, c := sharedHost(t)
			f.offerKernel("k3s-1", "trial-1")
			f.refuseSteps(step)
			o := c.sendApply(t.Context(), updateOfAll())
			if o.summary.GetFailed()+o.summary.GetSkipped() == 0 {
				t.Errorf("the last summary is %v (%v), want it to report unfinished work", o.summary, o.err)
			}
			if strings.HasPrefix(step, "install/") && f.hasRunStep("stop") {
				t.Errorf("steps are %v, want no stop before all installations have succeeded", f.steps)
			}
			f.mustBeRolledBack(t, c)

			f.fail = nil
			c.sendApply(t.Context(), updateOfAll()).mustBeComplete(t)
			f.mustBeOutdated()
			c.mustHaveNoGoal(t)
		})
	}
}

func TestBackupThatBeginsBetweenTwoSpecsRestoresService(t *testing.T) {
	t.Parallel()
	f, c := sharedHost(t)
	f.beforeFirstStep(homelabv1.Action_ACTION_STOP, func() {
		f.withLock(func() { f.agents["pve1"].system.busy = "a backup is running" })
	})
	c.sendApply(t.Context(), updateOfAll())
	f.mustBeRolledBack(t, c)
}

func TestRollbackSurvivesARestartOfTheController(t *testing.T) {
	t.Parallel()
	f, c := sharedHost(t)
	f.refuseSteps("reboot/pve1")
	c = f.runAndKillAt(t, c, updateOfAll(), "before start/pve1/trial-1")
	f.fail = nil
	c.reconcileOnce(t)
	f.mustBeRolledBack(t, c)
}

func TestExpiredHostUpdateRestoresService(t *testing.T) {
	t.Parallel()
	f, c := sharedHost(t)
	c = f.runAndKillAt(t, c, updateOfAll(), "after stop/pve1/trial-1")
	f.clock.advance(2 * day)
	c.reconcileOnce(t)
	f.mustBeRolledBack(t, c)
}

func TestClusterThatAFailedRebootLeavesOffIsCritical(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		fault func(*fakeFleet)
		off   []string
	}{
		"the server does not start":   {func(f *fakeFleet) { f.refuseSteps("reboot/pve1", "start/pve1/k3s-1") }, []string{"k3s-1"}},
		"the reboot may be under way": {func(f *fakeFleet) { f.failAt(homelabv1.Action_ACTION_REBOOT) }, []string{"k3s-1", "trial-1"}},
		"the server does not start after the reboot": {func(f *fakeFleet) {
			f.withLock(func() { f.agents["pve1"].vms[201].broken = true })
			f.refuseSteps("start/pve1/k3s-1")
		}, []string{"k3s-1"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, c := sharedHost(t)
			tc.fault(f)
			c.sendApply(t.Context(), updateOfAll())

			f.mustBeOffOnPve1(tc.off...)
			all := c.problemList(t)
			down := all.Filter(func(p problem.Problem) bool { return p.Kind == problem.ClusterDown })
			if got := down.Worst(); got != problem.Critical {
				t.Errorf("worst outage = %v, want %v\n%v", got, problem.Critical, all)
			}
			expect.Absent(t, fmt.Sprint(all), "on purpose")
		})
	}
}

func TestFailedRebootKeepsTheDrainOfAPerson(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	c.sendApply(t.Context(), drainOf("pve1")).mustBeComplete(t)
	f.offerKernel("pve1")
	f.refuseSteps("reboot/pve1")
	c.sendApply(t.Context(), updateOf("pve1"))
	f.mustBeOffOnPve1("web-1")
	c.mustHaveProblem(t, "goal-failed", true)
	c.mustHaveProblem(t, "host-overdue:pve1", false)
}

func TestDrainedHostRebootsEvenIfItsInstallationAsksForNoReboot(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	c.sendApply(t.Context(), drainOf("pve1")).mustBeComplete(t)
	f.offerKernel("pve1")
	f.beforeFirstStep(homelabv1.Action_ACTION_HOST_INSTALL, func() {
		f.withLock(func() { f.agents["pve1"].system.pinned = true })
	})
	c.sendApply(t.Context(), updateOf("pve1"))
	if got := f.rebootedHosts(); !slices.Equal(got, []string{"pve1"}) {
		t.Errorf("rebooted %v, want pve1", got)
	}
	f.mustBeOffOnPve1()
}

func TestSkippedGuestRollsNothingBackAndStatusNamesTheRun(t *testing.T) {
	t.Parallel()
	for name, skip := range map[string]func(*fakeVM){
		"protected":  func(vm *fakeVM) { vm.protected = true },
		"unreadable": func(vm *fakeVM) { vm.system.unreadable = true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, c := newUpdatableFleet(t, fleettest.Spec(3))
			f.offerKernel("pve1", "k3s-1")
			f.withLock(func() {
				skip(f.agents["pve1"].vms[201])
				f.agents["pve1"].staysOff = true
			})

			var during problem.List
			var uncordoned bool
			var once sync.Once
			f.whileWaiting = func() {
				once.Do(func() {
					during = c.problemList(t)
					uncordoned = f.hasRunStep("uncordon")
					f.withLock(f.agents["pve1"].switchOn)
				})
			}
			o := c.sendApply(t.Context(), updateOfAll())

			said := fmt.Sprint(o.events)
			if uncordoned {
				t.Error("a Node was uncordoned during the reboot, want no rollback")
			}
			expect.Absent(t, said, "not reboot")
			if got := f.rebootedHosts(); len(got) != 1 {
				t.Errorf("rebooted = %v, want one", got)
			}
			said = fmt.Sprint(during)
			if got := during.Worst(); got == problem.Critical {
				t.Errorf("worst problem during the reboot = %v, want anything but %v", got, problem.Critical)
			}
			expect.Absent(t, said, "undrain")
			expect.Contains(t, said, "rebooted by run")
		})
	}
}
