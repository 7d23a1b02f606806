package controller

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// interruptedUpdate returns a controller that has restarted after the download of an update of pve1.
func interruptedUpdate(t *testing.T) (*fakeFleet, *testController) {
	t.Helper()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1")
	return f, f.runAndKillAt(t, c, updateOf("pve1"), "after host_download/pve1")
}

func (r *testController) putGoal(t *testing.T, g goal.Goal) {
	t.Helper()
	lock := must(r.Store.RunLock.Acquire(t.Context(), "test", r.Now()))
	defer lock.Unlock()
	if err := r.Store.Goals.Put(t.Context(), lock, store.FirstSpec, g); err != nil {
		t.Fatal(err)
	}
}

func TestGoalDoesNotResumeWithAnotherVersionOfItsSpec(t *testing.T) {
	t.Parallel()
	f, c := interruptedUpdate(t)
	g := *must(c.ChooseSpec(t.Context())).Goals[0]
	g.SpecDigest = "of an earlier version"
	c.putGoal(t, g)
	c.reconcileOnce(t)
	if said := c.describeLastRun(t); !strings.Contains(said, "the Spec has changed") {
		t.Errorf("want the run to report the changed Spec, got:\n%s", said)
	}
	f.mustBeOutdated("pve1")
}

func TestGoalThatWasCancelledAfterTheLastCheckDoesNotRun(t *testing.T) {
	t.Parallel()
	f, c := interruptedUpdate(t)
	sp := must(c.LastSpec(t.Context()))
	outdated := must(c.ReadState(t.Context(), sp, rpc.ProbeGuests))
	c = f.runAndKillAt(t, c, updateOf("pve1"), "after host_download/pve1")
	c.reconciler.Reconcile(t.Context(), sp, outdated)
	c.reconciler.Wait()
	f.mustBeOutdated("pve1")
	f.clock.advance(time.Minute)
	c.reconcileOnce(t)
	f.mustBeOutdated()
}

// A check that began during the goal's last run ends after it.
func TestGoalThatHasEndedSinceTheLastCheckIsNotResumed(t *testing.T) {
	t.Parallel()
	f, c := interruptedUpdate(t)
	sp := must(c.LastSpec(t.Context()))
	outdated := must(c.ReadState(t.Context(), sp, rpc.ProbeGuests))
	c.reconcileOnce(t)
	f.mustBeOutdated()

	f.whileInspecting = func() { t.Error("the machines of the ended goal were inspected") }
	f.clock.advance(time.Minute)
	c.reconciler.Reconcile(t.Context(), sp, outdated)
	c.reconciler.Wait()
	expect.DeepEqual(t, "results of the resumptions", c.listResumptions(t), []string{"ok"})
}

func (r *testController) listResumptions(t *testing.T) (results []string) {
	t.Helper()
	for _, entry := range must(r.Store.Audit.Latest(t.Context(), 100, time.Time{}, "")) {
		if entry.Resumes {
			results = append(results, entry.Result)
		}
	}
	return results
}

func TestUpdateOfAnotherHostLeavesAnInterruptedUpdateOpen(t *testing.T) {
	t.Parallel()
	f, c := interruptedUpdate(t)
	f.offerKernel("pve2")
	c = f.runAndKillAt(t, c, updateOf("pve2"), "after host_download/pve2")
	for range 2 {
		c.reconcileOnce(t)
		f.clock.advance(time.Minute)
	}
	f.mustBeOutdated()
}

func TestInterruptedRestoreResumesAfterPause(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	c = f.runAndKillAt(t, c, req, "after clean/pve2/k3s-2")
	c.pauseNow(t, "not now")
	c.mustStayIdle(t)
	c.resumeNow(t, "")
	c.reconcileOnce(t)
	if ids := c.problems(t); len(ids) > 0 {
		t.Errorf("problems = %v, want none", ids)
	}
	if !f.hasRunStep("restore") {
		t.Error("no restore step was sent, want one")
	}
}

func TestGoalDoesNotResumeADayLater(t *testing.T) {
	t.Parallel()
	f, c := interruptedUpdate(t)
	f.clock.advance(day + time.Minute)
	c.reconcileOnce(t)
	f.mustBeOutdated("pve1")
	c.mustHaveProblem(t, "goal-failed", true)
}

// After a long power cut, the controller may be back before the host.
func TestGoalRestartsHostTimeoutWhenControllerStarts(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "pve2")
	f.withLock(func() { f.agents["pve1"].staysOff = true })
	f.whileWaiting = c.reconciler.Shutdown
	c.sendApply(t.Context(), updateOfAll())
	g := *must(c.ChooseSpec(t.Context())).Goals[0]
	g.Operation.Reboot().BackBy = c.Now().UTC().Add(-time.Hour)
	c.putGoal(t, g)
	c.kill()
	c = f.startController()
	c.mustStayIdle(t)
	f.withLock(f.agents["pve1"].switchOn)
	c.reconcileOnce(t)
	f.mustBeOutdated()
}

func TestFailedGoalShowsNoGuestOutput(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("web-1")
	f.fail = func(*homelabv1.Step) error { return errors.New("apt has failed. The end of its log:\ns3cret") }
	c.sendApply(t.Context(), updateOf())
	state := must(c.watcher.Status(t.Context(), rpc.ProbeGuests)).GetSpecState().String()
	expect.Contains(t, state, "apt has failed")
	expect.Absent(t, state, "s3cret")
}

func TestFailedGoalIsNotClearedByHeal(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, append(webSpec(), "heal: auto\n"...))
	f.failAt(homelabv1.Action_ACTION_ADOPT)
	renamed := strings.Replace(string(webSpec()), "web-1: {", "first: {was: web-1, ", 1) + "heal: auto\n"
	_, req := c.planAndConfirm(t, []byte(renamed), nil)
	c.sendApply(t.Context(), req)
	f.withLock(func() { f.powerOff(f.agents["pve2"].vms[212]) })
	c.reconcileOnce(t)
	if !f.hasRunStep("start") {
		t.Fatalf("nothing was healed: %v", f.steps)
	}
	c.mustHaveProblem(t, "goal-failed", true)
}

// readPinnedGoal reads a goal as an earlier release has stored it. Those files never change.
func readPinnedGoal[T any](t *testing.T, name string) (v T) {
	t.Helper()
	if err := json.Unmarshal(must(os.ReadFile("testdata/goals/"+name)), &v); err != nil {
		t.Fatal(err)
	}
	return v
}

func TestStoredGoalKeepsItsJSON(t *testing.T) {
	t.Parallel()
	for _, file := range must(os.ReadDir("testdata/goals")) {
		var again any
		if err := json.Unmarshal(must(json.Marshal(readPinnedGoal[goal.Goal](t, file.Name()))), &again); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(readPinnedGoal[any](t, file.Name()), again); diff != "" {
			t.Errorf("%s, read and written again:\n%s", file.Name(), diff)
		}
	}
}

func TestPinnedGoalOfAnUpdateIsFinished(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, webSpec())
	f.offerKernel("pve1", "pve2", "web-2")
	g := readPinnedGoal[goal.Goal](t, "update-hosts.json")
	g.Since = c.Now().UTC()
	c.putGoal(t, g)
	c.reconcileOnce(t)
	f.mustBeOutdated()
	got := f.rebootedHosts()
	if want := []string{"pve1", "pve2"}; !slices.Equal(got, want) {
		t.Errorf("rebooted = %v, want %v", got, want)
	}
	if got := c.problems(t); len(got) > 0 {
		t.Errorf("problems = %v, want none", got)
	}
}
