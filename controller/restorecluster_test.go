package controller

import (
	"fmt"
	"slices"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

func TestRestoreRemembersServersOutsideTheSpec(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	req.Digest = ""
	req.Yes = true
	f.withLock(func() {
		f.Nodes["pi"] = &homelabv1.Node{Name: "pi", Ready: yesFact(), Server: true, Address: "10.0.0.99", Version: f.Nodes["k3s-1"].GetVersion()}
		f.Members["pi"] = &homelabv1.EtcdMember{Id: "ff", Name: "pi-0a1b2c3d", Healthy: yesFact()}
	})
	if ids := c.problems(t); slices.Contains(ids, "restore-blocked") {
		t.Errorf("problems = %v, want only a note about the restore", ids)
	}

	f.withLock(func() { f.unansweredProbes = 1000 })
	c.kill()
	c = f.startController()
	cluster := must(c.watcher.Status(t.Context(), rpc.ProbeGuests)).GetCluster()
	if got := cluster.GetVoterCount().GetAll(); got != 4 {
		t.Errorf("servers = %d, want 4", got)
	}
	expect.Contains(t, cluster.GetRehearsal().GetRemark().GetText(), "outside the Spec: pi")
	expect.Contains(t, c.sendApply(t.Context(), req).plan.String(), "pi (10.0.0.99) may be running", "--despite pi")
	if f.hasRunStep("halt") {
		t.Error("k3s was stopped, want a refusal")
	}

	req.Operation.Despite = []string{"pie"}
	expect.Error(t, c.sendApply(t.Context(), req).err, errdefs.ErrNotFound, "pie is not a server outside the Spec")
}

func TestRehearsalNeedsOneUsableCopyOfTheSnapshot(t *testing.T) {
	t.Parallel()
	f, c, _ := newRestorableCluster(t)
	hosts := must(c.Store.Snapshots.Get(t.Context(), store.FirstSpec)).Hosts

	f.withLock(func() { f.agents[hosts[0]].snapshotFault = "damaged" })
	if ids := c.problems(t); len(ids) > 0 {
		t.Errorf("with one damaged copy: problems = %v, want none", ids)
	}

	f.withLock(func() { f.agents[hosts[1]].snapshotFault = "damaged" })
	if ids := c.problems(t); !slices.Equal(ids, []string{"restore-blocked"}) {
		t.Errorf("with two damaged copies: problems = %v, want restore-blocked", ids)
	}
}

func TestRehearsalReportsAnObstacleButNoHostThatIsOff(t *testing.T) {
	t.Parallel()
	f, c, _ := newRestorableCluster(t)
	f.withLock(func() { f.agents["pve2"].vms[202].protected = true })
	if ids := c.problems(t); !slices.Contains(ids, "restore-blocked") {
		t.Errorf("with a protected server: problems = %v, want restore-blocked", ids)
	}

	f.withLock(func() { f.agents["pve2"].off = true })
	if ids := c.problems(t); len(ids) == 0 || slices.Contains(ids, "restore-blocked") {
		t.Errorf("with a host that is off: problems = %v, want only those of the host", ids)
	}
}

func TestRestoreNeverGuessesTheSavedAgentToken(t *testing.T) {
	t.Parallel()
	f, c, req := newRestorableCluster(t)
	f.withLock(func() {
		for _, a := range f.agents {
			a.savedAgentTokenErr = errdefs.Errorf(errdefs.ErrRefused, "disk error")
		}
	})
	c.sendApply(t.Context(), req)
	if f.hasRunStep("restore") {
		t.Fatal("the cluster was restored, want it to wait for the token")
	}

	const token = "K10" + caOfToken + "::node:zebra"
	f.withLock(func() {
		f.agents["pve3"].savedAgentToken = token
		f.agents["pve3"].savedAgentTokenErr = nil
	})
	req.Digest = ""
	req.Yes = true
	c.sendApply(t.Context(), req).mustBeComplete(t)
	if got := string(f.agents["pve1"].requests["restore/pve1/k3s-1"].GetAgentToken()); got != token {
		t.Errorf("agent token = %q, want %q", got, token)
	}
}

func TestRestoreWarnsOfReplicatedWorkloadsOnlyWithoutPresentEtcdData(t *testing.T) {
	t.Parallel()
	const instance = `{metadata: {ownerReferences: [{apiVersion: example.com/v1, kind: Cluster, name: db}]},
  spec: {volumes: [{persistentVolumeClaim: {claimName: db}}]}}`
	f, c, req := newRestorableCluster(t)
	f.changeApps(func(apps *fakePods) {
		apps.pods = []*workload.Pod{wt.Pod("db-1", "k3s-1", instance), wt.Pod("db-2", "k3s-2", instance)}
	})

	p, _ := c.planAndConfirm(t, fleettest.Spec(3), req.GetOperation(), "lab")
	expect.Absent(t, fmt.Sprint(p.GetNotes()), "earlier primary")

	withoutServers := &controllerv1.PlanRequest{Spec: req.GetSpec(), Operation: req.GetOperation(), Destroy: []string{"k3s-1", "k3s-2", "k3s-3"}}
	p = must(c.client.Plan(t.Context(), withoutServers)).GetPlan()
	expect.Contains(t, fmt.Sprint(p.GetNotes()), "earlier primary, and lose writes: home/db", "stop all writes")
	expect.Absent(t, fmt.Sprint(p.GetNotes()), "are not changed")

	f.withLock(func() { f.unansweredProbes = 1000 })
	c.kill()
	p, _ = f.startController().planAndConfirm(t, fleettest.Spec(3), req.GetOperation(), "lab")
	expect.Contains(t, fmt.Sprint(p.GetNotes()), "earlier primary, and lose writes: home/db", "back up the nodes' VMs")
	if len(p.GetSteps()) == 0 {
		t.Errorf("the restore has no steps: %v", p.GetNotes())
	}
}
