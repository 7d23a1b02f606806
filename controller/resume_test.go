package controller

import (
	"bytes"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/reconcile"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/test/expect"
)

// reconcileOnce does what the controller does by itself after a check, and waits for its runs.
func (r *testController) reconcileOnce(t *testing.T) {
	t.Helper()
	for _, one := range must(r.Specs(t.Context())).Managed() {
		r.reconciler.Reconcile(t.Context(), one.Complete, must(r.ReadState(t.Context(), one.Complete, rpc.ProbeGuests)))
		r.reconciler.Wait()
	}
}

// mustStayIdle fails the test if the controller starts a run by itself.
func (r *testController) mustStayIdle(t *testing.T) {
	t.Helper()
	before := r.listRuns(t)[0]
	r.reconcileOnce(t)
	if run := r.listRuns(t)[0]; run.GetRun() != before.GetRun() {
		t.Errorf("it has started %v", run)
	}
}

// describeLastRun returns the record and the events of the latest run.
func (r *testController) describeLastRun(t *testing.T) string {
	t.Helper()
	run := r.listRuns(t)[0]
	lines := []string{run.String()}
	stream := must(r.client.FollowRun(t.Context(), &controllerv1.FollowRunRequest{Run: run.GetRun()}))
	for {
		resp, err := stream.Recv()
		if err != nil {
			return strings.Join(lines, "\n")
		}
		lines = append(lines, resp.GetEvent().GetText())
	}
}

// failsDoctor skips certificates, because those of a test are short-lived.
func failsDoctor(p problem.Problem) bool {
	return p.Severity > problem.Info && p.Subject.Type != problem.Certificate
}

// problems returns the ids of the problems that are more than a remark.
func (r *testController) problems(t *testing.T) (ids []string) {
	t.Helper()
	for _, p := range problem.Of(must(r.watcher.Status(t.Context(), rpc.ProbeGuests)), r.Now()) {
		if failsDoctor(p) {
			ids = append(ids, string(p.ID()))
		}
	}
	return ids
}

// runAndKillAt runs a request, ends the controller before or after a step, and starts the next one.
func (f *fakeFleet) runAndKillAt(t *testing.T, c *testController, req *controllerv1.ApplyRequest, boundary string) *testController {
	t.Helper()
	var killed atomic.Bool
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when+" "+s.GetId() == boundary && !killed.Swap(true) {
			c.reconciler.Shutdown()
		}
	}
	if o := c.sendApply(t.Context(), req); !killed.Load() {
		t.Fatalf("never came to %s: %v, %v", boundary, o.err, f.steps)
	}
	c.kill()
	f.awaitSteps()
	return f.startController()
}

func TestRestoreKilledAtAnyStepBoundaryEndsWithoutACommand(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	f.steps = nil
	c.sendApply(t.Context(), req).mustBeComplete(t)
	if len(f.steps) < 10 {
		t.Fatalf("steps = %v, want at least 10", f.steps)
	}

	for _, step := range slices.Compact(slices.Sorted(slices.Values(f.steps))) {
		for _, boundary := range []string{"before " + step, "after " + step} {
			t.Run(strings.ReplaceAll(boundary, "/", "-"), func(t *testing.T) {
				t.Parallel()
				f, c, req := newRestorableCluster(t)
				c = f.runAndKillAt(t, c, req, boundary)
				if ids := c.problems(t); !slices.Contains(ids, "goal-interrupted") {
					t.Errorf("status does not show the goal: %v", ids)
				}

				c.reconcileOnce(t)
				if ids := c.problems(t); len(ids) > 0 {
					t.Errorf("problems = %v, want none\n%v", ids, c.listRuns(t)[0])
				}
				if !f.hasRunStep("restore") {
					t.Errorf("no restore step was sent, want one\n%v", c.listRuns(t)[0])
				}
				if len(f.Members) != 3 {
					t.Errorf("etcd members = %v, want 3 of them\n%v", f.Members, c.listRuns(t)[0])
				}
			})
		}
	}
}

func TestHalfErasedClusterIsNotHealedAndTheSameCommandFinishesIt(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	req.Spec = bytes.Replace(req.GetSpec(), []byte("name: lab\n"), []byte("name: lab\nheal: auto\n"), 1)
	req.Digest = ""
	req.Yes = true

	f.beforeFirstStep(homelabv1.Action_ACTION_HALT, func() { c.stopGoal(t) })
	c.sendApply(t.Context(), req)
	f.mu.Lock()
	f.powerOff(f.agents["pve2"].vms[202])
	f.mu.Unlock()

	runs := len(c.listRuns(t))
	c.reconcileOnce(t)
	ids := c.problems(t)
	if want := "restore-unfinished"; !slices.Contains(ids, want) {
		t.Fatalf("after Ctrl-C: problems = %v, want %v among them", ids, want)
	}
	if unwanted := "goal-interrupted"; slices.Contains(ids, unwanted) {
		t.Fatalf("after Ctrl-C: problems = %v, want no %v", ids, unwanted)
	}
	if got := c.listRuns(t); len(got) != runs {
		t.Fatalf("after Ctrl-C: runs = %v, want %v of them", got, runs)
	}
	if !c.saysHealWaits(t) {
		t.Error("the status does not say that heal waits for the restore")
	}

	req.GoalId = "again"
	c.sendApply(t.Context(), req).mustBeComplete(t)
	if got := c.problems(t); len(got) > 0 {
		t.Errorf("problems = %v, want none", got)
	}
	if !f.hasRunStep("restore") {
		t.Error("no restore step was sent, want one")
	}
}

func TestResumedGoalDestroysNothingThatWasNotConfirmed(t *testing.T) {
	t.Parallel()
	f, c, renamed := newRenamableCluster(t)
	_, req := c.planAndConfirm(t, renamed, nil)
	c = f.runAndKillAt(t, c, req, "after adopt/pve2/second")
	f.mu.Lock()
	f.powerOff(f.agents["pve3"].vms[203])
	f.mu.Unlock()

	c.reconcileOnce(t)
	run := c.listRuns(t)[0]
	if f.hasRunStep("destroy") {
		t.Error("the destroy step was sent, want none")
	}
	if run.GetSummary().GetRefused() != 1 {
		t.Errorf("run.Summary.Refused = %v, want 1", run.GetSummary().GetRefused())
	}
	if got, want := c.problems(t), "goal-interrupted"; slices.Contains(got, want) {
		t.Errorf("problems = %v, want no %v", got, want)
	}
}

func TestGoalWaitsForItsHostsButNotForEver(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	c = f.runAndKillAt(t, c, req, "before snapshot/pve1/k3s-1")

	f.stopAgent("pve3")
	c.reconcileOnce(t)
	if goal := must(c.watcher.Status(t.Context(), rpc.ProbeGuests)).GetSpecState().GetGoal(); !strings.Contains(goal.GetWaits(), "pve3") {
		t.Fatalf("goal = %v, want it to wait for pve3", goal)
	}
	records := must(c.Store.Export(t.Context()))
	for key := range records {
		if strings.HasPrefix(key, "requests") {
			t.Errorf("the export has the goal %s", key)
		}
	}
	if records["spec"] == nil {
		t.Error("exported Spec is missing")
	}

	f.startAgent("pve3")
	f.clock.advance(time.Hour) // the cluster was in use meanwhile
	c.reconcileOnce(t)
	said := c.describeLastRun(t)
	if f.hasRunStep("halt") {
		t.Error("the halt step was sent, want none")
	}
	expect.Contains(t, said, "because it was confirmed")
	c.mustStayIdle(t)
}

func TestAfterARecoveryHealWaitsForAnApply(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	text := bytes.Replace(fleettest.Spec(4), []byte("name: lab\n"), []byte("name: lab\nheal: auto\n"), 1)
	c.apply(t.Context(), text, "", true).mustBeComplete(t)
	if err := c.markRecovered(t.Context()); err != nil {
		t.Fatal(err)
	}

	stop := func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.powerOff(f.agents["pve4"].vms[204])
	}

	stop()
	c.reconcileOnce(t)
	if got := c.listRuns(t); len(got) != 1 {
		t.Fatalf("listed = %v, want one", got)
	}
	if got, want := c.problems(t), "spec-recovered"; !slices.Contains(got, want) {
		t.Fatalf("problems = %v, want %v among them", got, want)
	}

	c.apply(t.Context(), text, "", true).mustBeComplete(t)
	stop()
	c.reconcileOnce(t)
	if got := c.listRuns(t)[0].GetBy(); got != reconcile.ByHeal {
		t.Errorf("listed[0].By = %v, want %v", got, reconcile.ByHeal)
	}
	if got, want := c.problems(t), "spec-recovered"; slices.Contains(got, want) {
		t.Errorf("problems = %v, want no %v", got, want)
	}
}
