package controller

import (
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/reconcile"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

func TestAutomaticSnapshotsAreStoredOnTwoHosts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1", "pve2")
	f.tune = func(c *Controller) {
		c.watcher.ObserveEvery = 20 * time.Millisecond
		c.watcher.CheckEvery = 20 * time.Millisecond
	}
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(2), "", true).mustBeComplete(t)

	snapshotsOn := func(host string) int {
		f.mu.Lock()
		defer f.mu.Unlock()
		return len(f.agents[host].snaps)
	}
	cluster := func() *controllerv1.ClusterStatus {
		resp, err := c.client.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true, Looks: true})
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetCluster()
	}

	if got := snapshotsOn("pve1"); got != 1 {
		t.Fatalf("snapshots on pve1 = %v, want 1", got)
	}
	if got := snapshotsOn("pve2"); got != 1 {
		t.Fatalf("snapshots on pve2 = %v, want 1", got)
	}
	if got := c.listRuns(t); len(got) != 1 {
		t.Fatalf("runs = %v, want one", got)
	}

	record, err := c.Store.Cluster.Get(t.Context(), store.FirstSpec)
	if err != nil {
		t.Fatal(err)
	}
	lastOne := func(ago time.Duration) {
		if err := c.Store.Snapshots.Put(t.Context(), store.FirstSpec, store.SnapshotStatus{Name: "old", Cluster: record.GetId(), At: time.Now().Add(-ago)}); err != nil {
			t.Fatal(err)
		}
	}

	lastOne(13 * time.Hour) // as after a night that the controller was off
	waitUntil(t, "snapshot", func() bool {
		return snapshotsOn("pve1") == 2 && snapshotsOn("pve2") == 2 && len(cluster().GetLastSnapshotOn()) == 2
	})
	if run := c.listRuns(t)[0]; run.GetBy() != reconcile.BySnapshots {
		t.Errorf("last run = %v, want a scheduled snapshot", run)
	}

	// Without a healthy server, no snapshot is taken, and the status reports that.
	f.mu.Lock()
	for _, m := range f.Members {
		m.Healthy = noFact()
	}
	f.mu.Unlock()
	lastOne(26 * time.Hour)
	waitUntil(t, "finding", func() bool {
		for _, finding := range cluster().GetFindings() {
			if finding.GetKind() == "snapshot" && strings.Contains(finding.GetText(), "26 h ago: no server can take a snapshot") {
				return true
			}
		}
		return false
	})
}
