package controller

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

const goalID = "the-goal"

// planAndConfirm plans a goal, and returns its plan and the request that confirms exactly that plan.
func (r *testController) planAndConfirm(t *testing.T, text []byte, op *controllerv1.Operation, destroy ...string) (*homelabv1.Plan, *controllerv1.ApplyRequest) {
	t.Helper()
	resp, err := r.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: text, SpecName: "homelab.yaml", Operation: op})
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	if resp.GetPlan().GetNext() == nil {
		t.Fatal("resp.Plan.Next is missing")
	}
	return resp.GetPlan(), &controllerv1.ApplyRequest{
		Spec: text, SpecName: "homelab.yaml", Operation: op, Digest: resp.GetPlan().GetDigest(), Destroy: destroy, GoalId: goalID,
	}
}

// newRestorableCluster returns three servers, and the confirmed request that restores them from a snapshot.
func newRestorableCluster(t *testing.T) (*fakeFleet, *testController, *controllerv1.ApplyRequest) {
	t.Helper()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustBeComplete(t)
	c.runOperation(t, controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT, "").mustBeComplete(t)
	p, req := c.planAndConfirm(t, fleettest.Spec(3), &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_RESTORE, Snapshot: "snapshot-0"}, "lab")
	if steps := p.GetNext().GetPreview().GetSteps(); len(steps) > 0 {
		t.Fatalf("a plain restore announces more: %v", steps)
	}
	return f, c, req
}

// beforeFirstStep calls do once, before the first step of an action.
func (f *fakeFleet) beforeFirstStep(a homelabv1.Action, do func()) {
	var once sync.Once
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "before" && s.GetAction() == a {
			once.Do(do)
		}
	}
}

func (f *fakeFleet) hasRunStep(verb string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.steps, func(id string) bool { return strings.HasPrefix(id, verb+"/") })
}

func (r *testController) stopGoal(t *testing.T) bool {
	resp, err := r.client.StopGoal(t.Context(), &controllerv1.StopGoalRequest{GoalId: goalID})
	if err != nil {
		t.Error(err)
	}
	return resp.GetWasRunning()
}

// betweenPhases calls do once, when the second phase has observed the hosts.
func (r *testController) betweenPhases(do func()) {
	var once sync.Once
	makePlan := r.planner.MakePlan
	r.planner.MakePlan = func(want assess.Desired, seen assess.Observed, now time.Time) *homelabv1.Plan {
		if runs, _ := r.Store.Runs.Latest(context.Background(), 2); len(runs) == 2 && runs[1].GetNextRun() != 0 {
			once.Do(do)
		}
		return makePlan(want, seen, now)
	}
}

func TestRestoreContinuesWithoutItsCallerAndCanBeFollowed(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	call, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	followed := make(chan struct{})
	f.beforeFirstStep(homelabv1.Action_ACTION_HALT, func() {
		disconnect()
		<-followed
	})

	if o := c.sendApply(call, req); o.summary != nil {
		t.Fatalf("the caller saw the end: %v", o.summary)
	}

	stream := must(c.viewer.FollowRun(t.Context(), &controllerv1.FollowRunRequest{Follow: true, AllPhases: true}))
	must(stream.Recv())
	close(followed)

	var ended []string
	for {
		resp, err := stream.Recv()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
			break
		}
		if run := resp.GetRecord(); run != nil {
			ended = append(ended, run.GetWhat()+": "+run.GetState()+" "+run.GetGoalId())
		}
	}

	if want := []string{"restore snapshot-0: done the-goal", "restore snapshot-0, part 2: done the-goal"}; !slices.Equal(ended, want) {
		t.Errorf("followed runs = %q, want %q", ended, want)
	}
	if !f.hasRunStep("restore") {
		t.Error("no restore step was sent, want one")
	}
	if len(f.Members) != 3 {
		t.Errorf("etcd members = %v, want 3 of them", f.Members)
	}
	if got := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec)).GetRestoring(); got != "" {
		t.Errorf("pending restore = %q, want none", got)
	}
}

func TestStopGoalStartsNoNewStep(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	f.beforeFirstStep(homelabv1.Action_ACTION_SNAPSHOT, func() {
		if !c.stopGoal(t) {
			t.Error("the goal was not found")
		}
	})
	c.sendApply(t.Context(), req)
	run := c.listRuns(t)[0]
	if run.GetState() != store.StateInterrupted {
		t.Errorf("run.State = %v, want %v", run.GetState(), store.StateInterrupted)
	}
	if run.GetNextRun() != 0 {
		t.Errorf("run.NextRun = %v, want 0", run.GetNextRun())
	}
	if f.hasRunStep("halt") {
		t.Error("the halt step was sent, want none")
	}
}

func TestGoalStoppedBetweenPhasesContinuesWithSameCommand(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	c.betweenPhases(func() { c.stopGoal(t) })
	o := c.sendApply(t.Context(), req)
	run := c.listRuns(t)[0]
	if o.err == nil {
		t.Fatal("got no error, want one")
	}
	if run.GetState() != store.StateInterrupted {
		t.Fatalf("run.State = %v, want %v", run.GetState(), store.StateInterrupted)
	}
	if !strings.HasSuffix(run.GetWhat(), "part 2") {
		t.Fatalf("run.What = %q, want it to end with %q", run.GetWhat(), "part 2")
	}
	if f.hasRunStep("restore") {
		t.Fatal("the restore step was sent, want none")
	}

	again := must(c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: req.GetSpec(), Operation: req.GetOperation()})).GetPlan()
	if again.GetForgetsCluster() {
		t.Error("again.ForgetsCluster = true, want false")
	}
	expect.Contains(t, again.GetNotes()[0].GetText(), "was interrupted and is resumed")
}

func TestStopGoalWorksIfItArrivesBeforeTheGoal(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	if c.stopGoal(t) {
		t.Error("there is no goal yet")
	}
	o := c.sendApply(t.Context(), req)
	expect.Error(t, o.err, errdefs.ErrRefused)
	if f.hasRunStep("check") {
		t.Error("the check step was sent, want none")
	}
	if _, err := c.viewer.StopGoal(t.Context(), &controllerv1.StopGoalRequest{GoalId: goalID}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("StopGoal by a viewer: got %v, want it denied", err)
	}
}

func TestGoalPhasesAreNotInterleavedWithOtherRuns(t *testing.T) {
	t.Parallel()
	_, c, req := newRestorableCluster(t)
	var other error
	c.betweenPhases(func() { other = c.apply(t.Context(), req.GetSpec(), "", true).err })
	c.sendApply(t.Context(), req).mustBeComplete(t)
	if !errors.Is(other, errdefs.ErrBusy) {
		t.Errorf("another apply: %v", other)
	}
}

func TestShutdownEndsAGoalAndTheNextApplyFinishesIt(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	c.betweenPhases(c.reconciler.Shutdown)
	c.sendApply(t.Context(), req)
	c.kill()
	c = f.startController()
	if run := c.listRuns(t)[0]; run.GetState() != store.StateInterrupted {
		t.Fatalf("run.State = %v, want %v", run.GetState(), store.StateInterrupted)
	}
	if f.hasRunStep("restore") {
		t.Fatal("the restore step was sent, want none")
	}
	c.apply(t.Context(), req.GetSpec(), "", true).mustBeComplete(t)
	if !f.hasRunStep("restore") {
		t.Errorf("steps = %v, want a restore", f.steps)
	}
}

func TestFailedPhaseEndsTheGoal(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	f.fail = func(s *homelabv1.Step) error {
		if s.GetId() == "clean/pve2/k3s-2" {
			return errdefs.Errorf(errdefs.ErrRefused, "read-only file system")
		}
		return nil
	}

	o := c.sendApply(t.Context(), req)
	run := c.listRuns(t)[0]
	if o.summary.GetFailed() != 1 {
		t.Errorf("failed steps = %v, want 1", o.summary.GetFailed())
	}
	if run.GetWhat() != "restore snapshot-0" {
		t.Errorf("run.What = %q, want %q", run.GetWhat(), "restore snapshot-0")
	}
	if run.GetNextRun() != 0 {
		t.Errorf("run.NextRun = %v, want 0", run.GetNextRun())
	}
}

func TestNewClusterIsOneRequest(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustBeComplete(t)
	f.mu.Lock()
	for _, a := range f.agents {
		clear(a.vms)
	}
	clear(f.Nodes)
	clear(f.Members)
	f.inits = 0
	f.mu.Unlock()
	_, req := c.planAndConfirm(t, fleettest.Spec(3), &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_FORGET_CLUSTER}, "lab")
	c.sendApply(t.Context(), req).mustBeComplete(t)
	f.mustBeHealthy(3, 3)
}

// newRenamableCluster returns three servers and an agent, and a Spec that renames k3s-2.
func newRenamableCluster(t *testing.T) (*fakeFleet, *testController, []byte) {
	t.Helper()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	f.steps = nil
	return f, c, bytes.Replace(fleettest.Spec(4), []byte("  k3s-2:\n"), []byte("  second:\n    was: k3s-2\n"), 1)
}

func TestRenameAloneIsOneRun(t *testing.T) {
	t.Parallel()
	_, c, renamed := newRenamableCluster(t)
	p, req := c.planAndConfirm(t, renamed, nil)
	c.sendApply(t.Context(), req).mustBeComplete(t)
	runs := c.listRuns(t)
	if got := p.GetNext().GetPreview().GetSteps(); len(got) > 0 {
		t.Errorf("Next.Preview.Steps = %v, want none", got)
	}
	if len(runs) != 2 {
		t.Fatalf("runs = %v, want 2 of them", runs)
	}
	if runs[0].GetNextRun() != 0 {
		t.Errorf("runs[0].NextRun = %v, want 0", runs[0].GetNextRun())
	}
}

func TestStepsAfterARenameAreShownAndRunThoughAnotherHostIsOff(t *testing.T) {
	t.Parallel()
	f, c, renamed := newRenamableCluster(t)
	f.stopSecondServer()
	f.stopAgent("pve4")

	p, req := c.planAndConfirm(t, renamed, nil)
	shown := stepIDs(outcome{plan: p.GetNext().GetPreview()})
	o := c.sendApply(t.Context(), req)
	o.mustRun(t)
	if want := "start/pve2/second"; !slices.Contains(shown, want) {
		t.Errorf("shown = %v, want %v among them", shown, want)
	}
	if got := stepIDs(o); !slices.Equal(got, shown) {
		t.Errorf("steps = %v, want %v", got, shown)
	}
	if int(o.summary.GetDone()) != len(shown) {
		t.Errorf("done steps = %v, want %v", int(o.summary.GetDone()), len(shown))
	}
}

func TestSecondPhaseThatChangesBeforeTheStartIsShownFirst(t *testing.T) {
	t.Parallel()
	f, c, renamed := newRenamableCluster(t)
	_, req := c.planAndConfirm(t, renamed, nil)
	f.stopSecondServer()
	req.Yes = true
	if o := c.sendApply(t.Context(), req); len(o.changed.GetNext().GetPreview().GetSteps()) == 0 {
		t.Error("changed.Next.Preview.Steps is empty, want at least one")
	}
	if f.hasRunStep("adopt") {
		t.Error("the adopt step was sent, want none")
	}
}

func TestSecondPhaseDestroysOnlyWhatWasShown(t *testing.T) {
	t.Parallel()
	f, c, renamed := newRenamableCluster(t)
	_, req := c.planAndConfirm(t, renamed, nil)
	req.Yes = true
	f.beforeFirstStep(homelabv1.Action_ACTION_ADOPT, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.powerOff(f.agents["pve3"].vms[203])
	})

	o := c.sendApply(t.Context(), req)
	expect.Error(t, o.err, errdefs.ErrRefused, "destroy k3s-3")
	if got, want := o.err.Error(), "hlctl apply -f homelab.yaml"; !strings.HasSuffix(got, want) {
		t.Errorf("error = %q, want it to end with %q", got, want)
	}
	run := c.listRuns(t)[0]
	if want := []string{"adopt/pve2/second"}; !slices.Equal(f.steps, want) {
		t.Errorf("steps = %v, want %v", f.steps, want)
	}
	if run.GetState() != store.StateFailed {
		t.Errorf("run.State = %v, want %v", run.GetState(), store.StateFailed)
	}
	if run.GetSummary().GetRefused() != 1 {
		t.Errorf("run.Summary.Refused = %v, want 1", run.GetSummary().GetRefused())
	}
}

func TestOutdatedGuestsFollowAnInterruptedRecreationInTheSameRequest(t *testing.T) {
	t.Parallel()
	f, c := outdatedFleet(t)
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == homelabv1.Action_ACTION_START {
			return errdefs.Errorf(errdefs.ErrRefused, "no memory")
		}
		return nil
	}
	c.runOperation(t, opRecreateOutdated, "")
	f.fail = nil
	p, req := c.planAndConfirm(t, nil, &controllerv1.Operation{Kind: opRecreateOutdated})
	if got := p.GetNext().GetRecreates(); !slices.Equal(got, []string{"k3s-2", "k3s-3"}) {
		t.Errorf("announced %v", got)
	}
	c.sendApply(t.Context(), req).mustBeComplete(t)
	if got := c.outdatedGuests(t); len(got) != 0 {
		t.Errorf("outdated are %v", got)
	}
}
