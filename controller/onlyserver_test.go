package controller

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// oneServer makes k3s-2 an agent.
func oneServer(twoServers []byte) []byte {
	return bytes.Replace(twoServers, []byte("10.0.0.12/24}]\n    k3s: {role: server}"), []byte("10.0.0.12/24}]\n    k3s: {role: agent}"), 1)
}

// onlyServer returns a server and an agent, and the goal that recreates the server.
func onlyServer(t *testing.T) (*fakeFleet, *running, *controllerv1.ApplyRequest) {
	t.Helper()
	f := newFleet(t, hostNames(2)...)
	f.serversReturn = true
	c := f.up()
	c.apply(t.Context(), oneServer(fleettest.Spec(2)), "", true).did(t)
	f.steps = nil
	return f, c, &controllerv1.ApplyRequest{
		Operation: &controllerv1.Operation{Kind: opRecreate, Guest: "k3s-1"}, Yes: true, Destroy: []string{"k3s-1"}, AllParts: true, GoalId: goalID,
	}
}

// mustBeRestored checks that the server was recreated once and restored from the latest snapshot, and that the agent has
// kept its k3s.
func (f *fakeFleet) mustBeRestored(t *testing.T, c *running) {
	t.Helper()
	asked := f.agents["pve1"].asked["restore/pve1/k3s-1"]
	latest := f.agents["pve1"].snaps[len(f.agents["pve1"].snaps)-1]
	if asked.GetSnapshot().GetName() != latest.GetName() || c.guest(t, "k3s-1").Generation != 2 || f.ran("clean") || f.ran("init") {
		t.Errorf("restored from %v in %v; last run %v", asked.GetSnapshot(), f.steps, c.listed(t)[0])
	}
	if ids := c.problems(t); len(ids) > 0 {
		t.Errorf("problems %v after %v; last run %v", ids, f.steps, c.listed(t)[0])
	}
}

func TestTheOnlyServerIsRecreatedByNameAndForAnOldHlctlToo(t *testing.T) {
	t.Parallel()
	f, c, _ := onlyServer(t)
	if o := c.operate(t, opRecreate, "k3s-1"); !errors.Is(o.err, errdefs.ErrRefused) || len(f.steps) > 0 {
		t.Fatalf("without its name: %v, %v", o.err, f.steps)
	}
	before := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec))
	c.operate(t, opRecreate, "k3s-1", "k3s-1").did(t)
	f.mustBeRestored(t, c)
	if after := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec)); after.GetRestoration() != nil || after.GetId() != before.GetId() {
		t.Errorf("the cluster was %v, and is %v", before, after)
	}
}

func TestTheOnlyServerIsRecreatedWhereverTheControllerIsKilled(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"save", "snapshot", "stop", "destroy", "create", "start", "boot", "restore"} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			f, c, req := onlyServer(t)
			c = f.killedAt(t, c, req, "after "+verb+"/pve1/k3s-1")
			c.reconcileOnce(t)
			f.mustBeRestored(t, c)
		})
	}
}

func TestAFailedSnapshotLeavesTheOnlyServerAlone(t *testing.T) {
	t.Parallel()
	f, c, req := onlyServer(t)
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == homelabv1.Action_ACTION_SNAPSHOT {
			return errdefs.Errorf(errdefs.ErrRefused, "the root file system is full")
		}
		return nil
	}
	o := c.ask(t.Context(), req)
	if o.summary.GetFailed() != 1 || f.ran("stop") || c.guest(t, "k3s-1").Recreating || !slices.Equal(c.problems(t), []string{"goal-failed"}) {
		t.Errorf("%v: steps %v, problems %v", o.summary, f.steps, c.problems(t))
	}
}

func TestASnapshotAfterWhichTheOnlyServerHasWorkedIsNeverRestored(t *testing.T) {
	t.Parallel()
	f, c, req := onlyServer(t)
	f.before(homelabv1.Action_ACTION_SNAPSHOT, func() { c.stopGoal(t) })
	c.ask(t.Context(), req)
	f.mu.Lock()
	f.powerOff(f.agents["pve1"].vms[201])
	f.mu.Unlock()
	o := c.operate(t, opRecreate, "k3s-1", "k3s-1")
	if text := o.texts(homelabv1.EventKind_EVENT_KIND_NOTE); f.ran("destroy") || !strings.Contains(text, "hlctl k3s restore SNAPSHOT") {
		t.Errorf("%s\nsteps %v", text, f.steps)
	}
	if record := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec)); record.GetRestoration() != nil {
		t.Errorf("the record still has the snapshot: %v", record)
	}
}

func TestTheOnlyServerThatStillHasItsDiskGivesANewSnapshot(t *testing.T) {
	t.Parallel()
	f, c, req := onlyServer(t)
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == homelabv1.Action_ACTION_DESTROY {
			return errdefs.Errorf(errdefs.ErrRefused, "cut off")
		}
		return nil
	}
	c.ask(t.Context(), req)
	f.fail = nil
	f.steps = nil
	c = f.killedAt(t, c, req, "after save/pve1/k3s-1") // in the second part
	c.reconcileOnce(t)
	if !f.ran("snapshot") {
		t.Errorf("steps %v", f.steps)
	}
	f.mustBeRestored(t, c)
}

func TestAnApplyFinishesTheRecreationOfTheOnlyServerAfterCtrlC(t *testing.T) {
	t.Parallel()
	f, c, req := onlyServer(t)
	f.before(homelabv1.Action_ACTION_DESTROY, func() { c.stopGoal(t) })
	c.ask(t.Context(), req)
	if ids := c.problems(t); !slices.Contains(ids, "restore-unfinished") || slices.Contains(ids, "cluster-lost") {
		t.Errorf("problems %v", ids)
	}
	c.apply(t.Context(), oneServer(fleettest.Spec(2)), "", true).did(t)
	f.mustBeRestored(t, c)
}

func TestOutdatedServersOfASmallClusterAreRecreatedByName(t *testing.T) {
	t.Parallel()
	for name, text := range map[string][]byte{"one": oneServer(moving(2)), "two": moving(2)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(2)...)
			f.source = oldDigest
			c := f.up()
			c.apply(t.Context(), text, "", true).did(t)
			f.source = newDigest
			c.images(t, controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES, true).did(t)
			if o := c.operate(t, opRecreateOutdated, "k3s-1"); o.summary.GetRefused() != 1 {
				t.Errorf("without its name: %v, %v", o.summary, o.err)
			}
			c.operate(t, opRecreateOutdated, "", "k3s-1", "k3s-2").did(t)
			if left := c.outdated(t); len(left)+len(c.problems(t)) > 0 || f.ran("restore") != (name == "one") {
				t.Errorf("outdated %v, problems %v after %v", left, c.problems(t), f.steps)
			}
		})
	}
}
