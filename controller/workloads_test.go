package controller

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
)

const (
	opRestart   = controllerv1.OperationKind_OPERATION_KIND_RESTART
	shopNotBack = "workload-not-back:home/shop"
)

// fakePods is what runs in a fakeFleet.
type fakePods struct {
	pods         []*workload.Pod
	budgets      []workload.Budget
	rejections   []*homelabv1.AddOnFault
	applications []*homelabv1.Application
	unreachable  bool
	reads        int
	hostPaths    []*homelabv1.HostPathData
	hostPathsErr error
}

func (a *fakeAgent) ReadWorkloads(_ context.Context, req *agentv1.ReadWorkloadsRequest) (*agentv1.ReadWorkloadsResponse, error) {
	f := a.f
	f.mu.Lock()
	defer f.mu.Unlock()
	f.apps.reads++
	if f.apps.unreachable {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "connection refused")
	}
	c := &workload.Cluster{Pods: f.apps.pods, Budgets: f.apps.budgets}
	for name, n := range f.Nodes {
		node := wt.Node(name)
		node.Spec.Unschedulable = n.GetCordoned()
		c.Nodes = append(c.Nodes, node)
	}
	resp := &agentv1.ReadWorkloadsResponse{States: c.States(req.GetMoved())}
	for _, o := range req.GetOutages() {
		resp.Impacts = append(resp.Impacts, c.Impact(o))
	}
	return resp, nil
}

func (f *fakeFleet) changeApps(change func(*fakePods)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.apps)
	f.steps = nil
}

// withShopState returns a change that puts one replica on k3s-3, and one in the given state on k3s-1.
func withShopState(state string) func(*fakePods) {
	return func(apps *fakePods) {
		apps.pods = []*workload.Pod{wt.Pod("shop-1", "k3s-1", state), wt.Pod("shop-2", "k3s-3")}
	}
}

// withShop returns servers that run the shop, and give a failing workload no time. After each drain, afterDrain happens.
func withShop(t *testing.T, servers int, k3sKeys string, afterDrain func(*fakePods)) (*fakeFleet, *testController, []byte) {
	t.Helper()
	f := newFleet(t, hostNames(servers)...)
	f.serversReturn = true
	f.tune = func(c *Controller) { c.engine.Timing.PodMinWait = 0 }
	c := f.startController()
	text := strings.NewReplacer("defaults:\n", "defaults:\n  timeouts: {verify: 0s}\n", "\nk3s: {", "\nk3s: {"+k3sKeys).Replace(string(fleettest.Spec(servers)))
	c.apply(t.Context(), []byte(text), "", true).mustBeComplete(t)
	f.changeApps(withShopState(""))
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "after" && s.GetAction() == homelabv1.Action_ACTION_DRAIN {
			f.changeApps(afterDrain)
		}
	}
	return f, c, []byte(text)
}

func (r *testController) hasProblemAfterCheck(t *testing.T, id string) bool {
	t.Helper()
	if err := r.watcher.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	return slices.Contains(r.problems(t), id)
}

func (o outcome) mustFailWith(t *testing.T, words ...string) {
	t.Helper()
	failed := o.failures()
	for _, w := range words {
		if !strings.Contains(failed, w) {
			t.Fatalf("no step fails with %q: %v, %v\n%s", w, o.err, o.summary, failed)
		}
	}
}

func TestUnreadyWorkloadBlocksOtherUpdatesButNotRepairs(t *testing.T) {
	t.Parallel()
	f, c, text := withShop(t, 3, "", withShopState(wt.Crashing))
	c.runOperation(t, opRestart, "k3s-1").mustFailWith(t, "Deployment home/shop has not recovered", "CrashLoopBackOff", "hlctl resume home/shop")

	c.kill()
	c = f.startController()
	f.changeApps(withShopState(wt.Crashing))
	c.runOperation(t, opRestart, "k3s-3").mustFailWith(t, "home/shop")
	if f.wasStepSent("stop") {
		t.Fatalf("the stop step was sent, want none\n%v", c.problems(t))
	}
	if !c.hasProblemAfterCheck(t, shopNotBack) {
		t.Fatalf("problems = %v, want the missing workload", c.problems(t))
	}

	c.runOperation(t, opRestart, "k3s-1")
	if !f.wasStepSent("stop") {
		t.Fatal("the guest whose turn may be the cure has waited")
	}

	f.stopSecondServer()
	c.apply(t.Context(), text, "", true).mustBeComplete(t)

	c.resumeNow(t, "home/shop")
	if c.hasProblemAfterCheck(t, shopNotBack) {
		t.Fatal("one Ready pod was accepted as normal, but is still a problem")
	}
	c.runOperation(t, opRestart, "k3s-3").mustBeComplete(t)

	f.beforeFirstStep(homelabv1.Action_ACTION_STOP, func() {
		f.changeApps(func(apps *fakePods) { apps.pods[1] = wt.Pod("shop-2", "k3s-3", wt.Crashing) })
	})
	c.runOperation(t, opRestart, "k3s-3").mustFailWith(t, "home/shop", "0 of 1 pods Ready")

	f.changeApps(withShopState(""))
	if c.hasProblemAfterCheck(t, shopNotBack) {
		t.Fatal("it is back, and still a problem")
	}
	if _, err := c.client.Resume(t.Context(), &controllerv1.ResumeRequest{Guest: "home/shop"}); err == nil {
		t.Error("it can be excused in advance")
	}
}

func TestPodsAreReadOnlyForDrains(t *testing.T) {
	t.Parallel()
	f, c, text := withShop(t, 3, "", withShopState(""))
	c.runOperation(t, opRestart, "k3s-1").mustBeComplete(t)
	f.changeApps(func(apps *fakePods) {
		if apps.reads == 0 {
			t.Error("a restart has read no pods")
		}
		apps.reads = 0
	})
	c.apply(t.Context(), text, "", true)
	c.hasProblemAfterCheck(t, shopNotBack)
	f.changeApps(func(apps *fakePods) {
		if apps.reads > 0 {
			t.Errorf("the pods were read %d times", apps.reads)
		}
	})
}

func TestProbeDuringDrainForgetsNoWorkload(t *testing.T) {
	t.Parallel()
	f, c, _ := withShop(t, 3, "", nil)
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "before" && s.GetAction() == homelabv1.Action_ACTION_DRAIN {
			_ = c.watcher.Check(t.Context())
			f.changeApps(withShopState(wt.Crashing))
		}
	}
	c.runOperation(t, opRestart, "k3s-1").mustFailWith(t, "home/shop")
}

func TestUnknownWorkloadsAreNeitherDrainedNorBack(t *testing.T) {
	t.Parallel()
	f, c, _ := withShop(t, 3, "", func(apps *fakePods) { apps.unreachable = true })
	c.runOperation(t, opRestart, "k3s-1").mustFailWith(t, "wait for the workloads of k3s-1", "unknown")
	f.changeApps(withShopState(""))
	c.runOperation(t, opRestart, "k3s-1").mustFailWith(t, "drain k3s-1", "unknown")
	if f.wasStepSent("stop") {
		t.Error("it was stopped")
	}
}

func TestPodsThatComeAndGoChangeTheCostOfAPlanButNotItsDigest(t *testing.T) {
	t.Parallel()
	f, c, _ := withShop(t, 3, "", withShopState(""))
	restart := &controllerv1.PlanRequest{Operation: &controllerv1.Operation{Kind: opRestart, Guest: "k3s-3"}}
	before := must(c.client.Plan(t.Context(), restart)).GetPlan()
	f.changeApps(withShopState(wt.Crashing))
	after := must(c.client.Plan(t.Context(), restart)).GetPlan()
	if got := before.GetImpacts()[0].GetDown(); len(got) != 0 {
		t.Errorf("before.Impacts[0].Down = %v, want none", got)
	}
	if got := after.GetImpacts()[0].GetDown(); len(got) != 1 {
		t.Errorf("after.Impacts[0].Down = %v, want one", got)
	}
	if before.GetDigest() != after.GetDigest() {
		t.Errorf("before.Digest = %v, want %v", before.GetDigest(), after.GetDigest())
	}
}

func TestOnlyServerIsDrainedForItsRestart(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	f.serversReturn = true
	c := f.startController()
	text := strings.Replace(string(fleettest.Spec(2)), "{role: server}", "{role: agent}", 1)
	c.apply(t.Context(), []byte(text), "", true).mustBeComplete(t)

	c.runOperation(t, opRestart, "k3s-2").mustBeComplete(t)
	if !f.wasStepSent("drain") {
		t.Error("no drain step was sent, want one")
	}
	if f.isCordoned("k3s-2") {
		t.Error("k3s-2 is cordoned, want it schedulable")
	}
}

func needsAllPods(apps *fakePods) { apps.budgets = []workload.Budget{wt.Budget("shop", 2, 2, 2)} }

func TestStopWithoutADrainReportsTheBudgetThatItOverrides(t *testing.T) {
	t.Parallel()
	f, c, _ := withShop(t, 1, "", nil)
	f.changeApps(needsAllPods)
	o := c.runOperation(t, opRestart, "k3s-1")
	o.mustBeComplete(t)
	if all := o.summary.GetOverrides(); len(all) != 1 || workload.DescribeOverride(all[0]) != "k3s-1: overrode PodDisruptionBudget home/shop" {
		t.Errorf("summary = %v, want one override, of budget home/shop", o.summary)
	}
}

func TestNeverOverrideKeepsAGuestRunning(t *testing.T) {
	t.Parallel()
	f, c, _ := withShop(t, 3, "overrideBudgets: never, ", needsAllPods)
	f.drainsBlocked = true
	c.runOperation(t, opRestart, "k3s-1").mustFailWith(t, "k3s.overrideBudgets is never", "home/web")
	if f.wasStepSent("stop") {
		t.Fatal("a budget that closes during the drain: the stop step was sent, want none")
	}
	if f.isCordoned("k3s-1") {
		t.Fatal("a budget that closes during the drain: k3s-1 is cordoned, want it schedulable")
	}

	f.changeApps(needsAllPods)
	c.sendApply(t.Context(), drainOf("pve1")).mustFailWith(t, "k3s.overrideBudgets is never", "home/shop")
	if f.wasStepSent("uncordon") {
		t.Error("the uncordon step was sent, want none")
	}
	if f.wasStepSent("stop") {
		t.Error("the stop step was sent, want none")
	}
}

func TestWorkloadsAreNotJudgedDuringAnInterruptedGoal(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, fleettest.Spec(3))
	f.changeApps(withShopState(""))
	f.offerKernel("pve1")
	c = f.runAndKillAt(t, c, updateOf("pve1"), "after drain/pve2/k3s-1")
	must(c.client.Pause(t.Context(), &controllerv1.PauseRequest{KeepsGoals: true}))

	c.hasProblemAfterCheck(t, shopNotBack)
	if got := must(c.Store.Workloads.Get(t.Context(), must(c.ChooseSpec(t.Context())).ID)); len(got) != 1 {
		t.Errorf("recorded workloads: %v; want the shop", got)
	}
}
