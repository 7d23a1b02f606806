package controller

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// withOneServer makes k3s-2 a worker.
func withOneServer(twoServers []byte) []byte {
	return bytes.Replace(twoServers, []byte("10.0.0.12/24}]\n    k3s: {role: server}"), []byte("10.0.0.12/24}]\n    k3s: {role: agent}"), 1)
}

// newSingleServerCluster returns a server and a worker, and the goal that recreates the server.
func newSingleServerCluster(t *testing.T) (*fakeFleet, *testController, *controllerv1.ApplyRequest) {
	t.Helper()
	f := newFleet(t, hostNames(2)...)
	f.serversReturn = true
	c := f.startController()
	c.apply(t.Context(), withOneServer(fleettest.Spec(2)), "", true).mustBeComplete(t)
	f.steps = nil
	return f, c, &controllerv1.ApplyRequest{
		Operation: &controllerv1.Operation{Kind: opRecreate, Guest: "k3s-1"}, Yes: true, Destroy: []string{"k3s-1"}, GoalId: goalID,
	}
}

// mustBeRestored checks that the server was recreated once and restored from the latest snapshot, and that the worker
// still has its k3s.
func (f *fakeFleet) mustBeRestored(t *testing.T, c *testController) {
	t.Helper()
	asked := f.agents["pve1"].requests["restore/pve1/k3s-1"]
	latest := f.agents["pve1"].snaps[len(f.agents["pve1"].snaps)-1]
	if asked.GetSnapshot().GetName() != latest.GetName() {
		t.Errorf("restored snapshot = %v, want %v", asked.GetSnapshot().GetName(), latest.GetName())
	}
	if got := c.guestRecord(t, "k3s-1").Generation; got != 2 {
		t.Errorf("generation = %v, want 2", got)
	}
	if f.hasRunStep("clean") {
		t.Error("the clean step was sent, want none")
	}
	if f.hasRunStep("init") {
		t.Error("the init step was sent, want none")
	}
	if ids := c.problems(t); len(ids) > 0 {
		t.Errorf("problems %v after %v; last run %v", ids, f.steps, c.listRuns(t)[0])
	}
}

func TestOnlyServerIsRecreatedOnlyByName(t *testing.T) {
	t.Parallel()
	f, c, _ := newSingleServerCluster(t)
	if o := c.runOperation(t, opRecreate, "k3s-1"); !errors.Is(o.err, errdefs.ErrRefused) {
		t.Fatalf("without its name: error = %v, want %v", o.err, errdefs.ErrRefused)
	}
	if len(f.steps) > 0 {
		t.Fatalf("without its name: steps = %v, want none", f.steps)
	}

	before := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec))
	c.runOperation(t, opRecreate, "k3s-1", "k3s-1").mustBeComplete(t)
	f.mustBeRestored(t, c)
	after := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec))
	if after.GetRestoration() != nil {
		t.Errorf("after.Restoration = %v, want nil", after.GetRestoration())
	}
	if after.GetId() != before.GetId() {
		t.Errorf("after.Id = %v, want %v", after.GetId(), before.GetId())
	}
}

func TestOnlyServerIsRecreatedWhereverTheControllerIsKilled(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"save", "snapshot", "stop", "destroy", "create", "start", "boot", "restore"} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			f, c, req := newSingleServerCluster(t)
			c = f.runAndKillAt(t, c, req, "after "+verb+"/pve1/k3s-1")
			c.reconcileOnce(t)
			f.mustBeRestored(t, c)
		})
	}
}

func TestFailedSnapshotLeavesTheOnlyServerAlone(t *testing.T) {
	t.Parallel()
	f, c, req := newSingleServerCluster(t)
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == homelabv1.Action_ACTION_SNAPSHOT {
			return errdefs.Errorf(errdefs.ErrRefused, "the root file system is full")
		}
		return nil
	}

	o := c.sendApply(t.Context(), req)
	if o.summary.GetFailed() != 1 {
		t.Errorf("failed steps = %v, want 1", o.summary.GetFailed())
	}
	if f.hasRunStep("stop") {
		t.Error("the stop step was sent, want none")
	}
	if c.guestRecord(t, "k3s-1").Recreating {
		t.Error("k3s-1: Recreating = true, want false")
	}
	if got, want := c.problems(t), []string{"goal-failed"}; !slices.Equal(got, want) {
		t.Errorf("problems = %v, want %v", got, want)
	}
}

func TestSnapshotAfterWhichTheOnlyServerHasWorkedIsNeverRestored(t *testing.T) {
	t.Parallel()
	f, c, req := newSingleServerCluster(t)
	f.beforeFirstStep(homelabv1.Action_ACTION_SNAPSHOT, func() { c.stopGoal(t) })
	c.sendApply(t.Context(), req)
	f.mu.Lock()
	f.powerOff(f.agents["pve1"].vms[201])
	f.mu.Unlock()

	o := c.runOperation(t, opRecreate, "k3s-1", "k3s-1")
	text := o.notes()
	if f.hasRunStep("destroy") {
		t.Error("the destroy step was sent, want none")
	}
	expect.Contains(t, text, "hlctl k3s restore SNAPSHOT")
	if record := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec)); record.GetRestoration() != nil {
		t.Errorf("the record still has the snapshot: %v", record)
	}
}

func TestOnlyServerThatStillHasItsDiskGivesANewSnapshot(t *testing.T) {
	t.Parallel()
	f, c, req := newSingleServerCluster(t)
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == homelabv1.Action_ACTION_DESTROY {
			return errdefs.Errorf(errdefs.ErrRefused, "cut off")
		}
		return nil
	}
	c.sendApply(t.Context(), req)
	f.fail = nil
	f.steps = nil
	c = f.runAndKillAt(t, c, req, "after save/pve1/k3s-1") // in the second phase
	c.reconcileOnce(t)
	if !f.hasRunStep("snapshot") {
		t.Errorf("steps %v", f.steps)
	}
	f.mustBeRestored(t, c)
}

func TestApplyFinishesTheRecreationOfTheOnlyServerAfterCtrlC(t *testing.T) {
	t.Parallel()
	f, c, req := newSingleServerCluster(t)
	f.beforeFirstStep(homelabv1.Action_ACTION_DESTROY, func() { c.stopGoal(t) })
	c.sendApply(t.Context(), req)
	ids := c.problems(t)
	if want := "restore-unfinished"; !slices.Contains(ids, want) {
		t.Errorf("problems = %v, want %v among them", ids, want)
	}
	if slices.Contains(ids, "cluster-lost") {
		t.Errorf("problems = %v, want no %v", ids, "cluster-lost")
	}
	c.apply(t.Context(), withOneServer(fleettest.Spec(2)), "", true).mustBeComplete(t)
	f.mustBeRestored(t, c)
}

func TestOutdatedServersOfASmallClusterAreRecreatedByName(t *testing.T) {
	t.Parallel()
	for name, text := range map[string][]byte{"one": withOneServer(specWithUnpinnedImage(2)), "two": specWithUnpinnedImage(2)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(2)...)
			f.sourceDigest = oldDigest
			c := f.startController()
			c.apply(t.Context(), text, "", true).mustBeComplete(t)
			f.sourceDigest = newDigest
			c.runImageOperation(t, controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES, true).mustBeComplete(t)

			if o := c.runOperation(t, opRecreateOutdated, "k3s-1"); o.summary.GetRefused() != 1 {
				t.Errorf("without its name: %v, %v", o.summary, o.err)
			}
			c.runOperation(t, opRecreateOutdated, "", "k3s-1", "k3s-2").mustBeComplete(t)
			if left := c.outdatedGuests(t); len(left)+len(c.problems(t)) > 0 {
				t.Errorf("outdated = %v, problems = %v, want none", left, c.problems(t))
			}
			if f.hasRunStep("restore") != (name == "one") {
				t.Errorf("steps = %v, want a restore only for a single server", f.steps)
			}
		})
	}
}
