package controller

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/reconcile"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
)

func (r *testController) mustHaveNoGoal(t *testing.T) {
	t.Helper()
	one := must(r.ChooseSpec(t.Context()))
	if len(one.Goals) > 0 {
		t.Errorf("one.Goals = %v, want none", one.Goals)
	}
	if len(one.FailedGoals) > 0 {
		t.Errorf("one.FailedGoals = %v, want none", one.FailedGoals)
	}
}

// failedUpdate returns a controller that has restarted after the download for pve1 has failed.
func failedUpdate(t *testing.T, text []byte) (*fakeFleet, *testController) {
	t.Helper()
	f, c := newUpdatableFleet(t, text)
	f.offerKernel("pve1")
	f.failAt(homelabv1.Action_ACTION_HOST_DOWNLOAD)
	c.sendApply(t.Context(), updateOfAll())
	f.fail = nil
	c.kill()
	return f, f.startController()
}

func TestFailedGoalIsReportedUntilItIsFinishedAndStopsNeitherHealNorSnapshots(t *testing.T) {
	t.Parallel()
	f, c := failedUpdate(t, append(fleettest.Spec(3), "heal: auto\n"...))

	f.clock.advance(day)
	c.reconcileOnce(t)
	f.withLock(func() { f.powerOff(f.agents["pve3"].vms[203]) })
	c.reconcileOnce(t)
	runs := c.listRuns(t)
	if runs[0].GetBy() != reconcile.ByHeal {
		t.Errorf("runs[0].By = %v, want %v", runs[0].GetBy(), reconcile.ByHeal)
	}
	if runs[1].GetBy() != reconcile.BySnapshots {
		t.Errorf("runs[1].By = %v, want %v", runs[1].GetBy(), reconcile.BySnapshots)
	}

	f.offerKernel("k3s-2")
	c.sendApply(t.Context(), updateOf("k3s-2")).mustBeComplete(t) // another goal, which skips pve1
	if ids := c.problems(t); !slices.Contains(ids, "goal-failed") {
		t.Errorf("problems = %v, want goal-failed", ids)
	}
	f.mustBeOutdated("pve1")

	c.sendApply(t.Context(), updateOfAll()).mustBeComplete(t)
	c.mustHaveNoGoal(t)
}

func TestWindowsWaitUntilAFailedGoalIsDismissed(t *testing.T) {
	t.Parallel()
	f, c := failedUpdate(t, withOpenWindow(webSpec()))
	f.offerKernel("web-2")
	c.pauseNow(t, "")
	c.resumeNow(t, "") // only ends the pause
	c.mustStayIdle(t)
	c.resumeNow(t, "")
	c.reconcileOnce(t)
	f.mustBeOutdated("pve1")
}

func TestUpdateWithNothingToDoClearsFailedGoal(t *testing.T) {
	t.Parallel()
	f, c := failedUpdate(t, webSpec())
	f.withLock(func() { f.agents["pve1"].system.offered = "" })
	c.sendApply(t.Context(), updateOfAll())
	c.mustHaveNoGoal(t)
}

func TestPauseEndsAGoalEvenIfItIsOverBeforeTheRunningStep(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "pve2")
	f.beforeFirstStep(homelabv1.Action_ACTION_HOST_DOWNLOAD, func() {
		c.pauseNow(t, "")
		c.resumeNow(t, "")
	})
	o := c.sendApply(t.Context(), updateOfAll())
	if o.summary.GetSkipped() == 0 {
		t.Error("skipped = 0, want at least 1")
	}
	if o.summary.GetFailed() > 0 {
		t.Errorf("failed steps = %v, want 0", o.summary.GetFailed())
	}
	c.mustHaveNoGoal(t)
	f.mustBeOutdated("pve1", "pve2")
}

func TestPauseEndsTheWaitForAHost(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "pve2")
	f.withLock(func() { f.agents["pve1"].staysOff = true })
	f.whileWaiting = sync.OnceFunc(func() { c.pauseNow(t, "") })
	began := c.Now()
	c.sendApply(t.Context(), updateOfAll())
	if waited := c.Now().Sub(began); waited >= c.engine.Timing.HostReboot {
		t.Errorf("it has waited for %s", waited)
	}
	c.mustHaveNoGoal(t)
}

func TestOnlyAPersonsPauseEndsAnInterruptedUpdate(t *testing.T) {
	t.Parallel()
	for _, keeps := range []bool{false, true} {
		f, c := interruptedUpdate(t)
		resp := must(c.client.Pause(t.Context(), &controllerv1.PauseRequest{KeepsGoals: keeps}))
		c.mustStayIdle(t)
		c.resumeNow(t, "")
		c.reconcileOnce(t)
		if (len(resp.GetEnded()) == 0) != keeps {
			t.Errorf("keeps goals %t: ended goals = %v, want some only if goals are not kept", keeps, resp.GetEnded())
		}
		if (len(f.rebootedHosts()) > 0) != keeps {
			t.Errorf("keeps goals %t: rebooted = %v, want a reboot only if goals are kept", keeps, f.rebootedHosts())
		}
	}
}

func TestHealRepairsBesideAWaitingUpdate(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, append(webSpec(), "heal: auto\n"...))
	f.offerKernel("pve1")
	c = f.runAndKillAt(t, c, updateOf("pve1"), "after host_download/pve1")
	f.withLock(func() {
		f.agents["pve1"].switchOff()
		f.powerOff(f.agents["pve3"].vms[213])
	})
	if !c.saysHealWaits(t) {
		t.Error("the status does not say that heal waits for the interrupted update")
	}

	for range 3 {
		f.clock.advance(time.Minute)
		c.reconcileOnce(t)
	}
	if run := c.listRuns(t)[0]; run.GetBy() != reconcile.ByHeal {
		t.Errorf("run.By = %v, want %v", run.GetBy(), reconcile.ByHeal)
	}
	if c.saysHealWaits(t) {
		t.Error("the status says that heal waits, want it not to")
	}
	c.mustHaveProblem(t, "goal-interrupted", true)
}

func (r *testController) saysHealWaits(t *testing.T) bool {
	all := problem.Of(must(r.client.Status(t.Context(), &controllerv1.StatusRequest{})), r.Now())
	return slices.ContainsFunc(all, func(p problem.Problem) bool { return strings.Contains(p.Detail, "automatic repair is paused") })
}
