package controller

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

func (f *fakeFleet) snapshotsOn(host string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var names []string
	for _, s := range f.agents[host].snaps {
		names = append(names, s.GetName())
	}
	return strings.Join(names, " ")
}

func TestDeletingSnapshotsNamesTheHostThatIsOffAndCorrectsTheStatus(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1", "pve2", "pve3")
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustBeComplete(t)
	c.runOperation(t, controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT, "").mustBeComplete(t)

	req := &controllerv1.DeleteSnapshotsRequest{Snapshots: []*homelabv1.Snapshot{{Name: "snapshot-1", Sha256: snapshotDigest},
		{Name: "snapshot-0", Sha256: "another"}}}
	must(c.client.Pause(t.Context(), &controllerv1.PauseRequest{}))
	if _, err := c.client.DeleteSnapshots(t.Context(), req); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("during a pause: %v", err)
	}

	must(c.client.Resume(t.Context(), &controllerv1.ResumeRequest{}))
	f.stopAgent("pve3")
	resp, err := c.client.DeleteSnapshots(t.Context(), req)
	if err != nil {
		t.Fatalf("DeleteSnapshots: %v", err)
	}
	if len(resp.GetDeleted()) != 2 {
		t.Fatalf("resp.Deleted = %v, want 2 of them", resp.GetDeleted())
	}
	if len(resp.GetLeft()) != 1 {
		t.Fatalf("resp.Left = %v, want one", resp.GetLeft())
	}
	if resp.GetLeft()[0].GetHost() != "pve3" {
		t.Fatalf("resp.Left[0].Host = %q, want pve3", resp.GetLeft()[0].GetHost())
	}

	last := must(c.Clusters(t.Context()))[0].Last
	if got := f.snapshotsOn("pve1"); got != "snapshot-0" {
		t.Errorf("snapshots on pve1 = %q, want snapshot-0", got)
	}
	if last.Name != "snapshot-0" {
		t.Errorf("last.Name = %q, want snapshot-0", last.Name)
	}
	if want := []string{"pve1", "pve2"}; !slices.Equal(last.Hosts, want) {
		t.Errorf("last.Hosts = %v, want %v", last.Hosts, want)
	}

	audit := must(c.client.ListAudit(t.Context(), &controllerv1.ListAuditRequest{}))
	if !strings.Contains(audit.String(), "snapshots snapshot-1, snapshot-0") {
		t.Errorf("audit log: %v", audit)
	}
}

func TestLastSnapshotOfAnEarlierClusterDoesNotCount(t *testing.T) {
	noon := fleettest.Noon
	cluster := &homelabv1.ClusterRecord{CaHash: "new", Created: noon.Format(time.RFC3339)}
	for name, tc := range map[string]struct {
		last   store.SnapshotStatus
		counts bool
	}{
		"its own, from before a restore":      {store.SnapshotStatus{Cluster: "new", At: noon.Add(-time.Hour)}, true},
		"to another cluster":                  {store.SnapshotStatus{Cluster: "old", At: noon.Add(time.Hour)}, false},
		"stored without a cluster":            {store.SnapshotStatus{At: noon.Add(time.Hour)}, true},
		"stored without a cluster, too early": {store.SnapshotStatus{At: noon.Add(-time.Hour)}, false},
	} {
		if got := tc.last.Of(cluster); got.At.IsZero() == tc.counts {
			t.Errorf("%s: last snapshot = %+v, want it to count: %t", name, got, tc.counts)
		}
	}
}
