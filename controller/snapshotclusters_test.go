package controller

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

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

func TestAnOlderAgentRotatesOnlyWhileItHasOneCluster(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1", "pve2")
	f.agents["pve1"].knowsNoClusters = true
	f.agents["pve2"].knowsNoClusters = true
	f.agents["pve2"].snaps = []*homelabv1.Snapshot{{Name: "other", Guest: "server-1", At: timestamppb.Now()}}
	c := f.up()
	c.apply(t.Context(), []byte(strings.Replace(string(fleettest.Spec(2)), "k3s1}", "k3s1, snapshots: {keep: 1}}", 1)), "", true).did(t)
	o := c.operate(t, controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT, "")
	if one, two := f.snapshotsOn("pve1"), f.snapshotsOn("pve2"); one != "snapshot-1" || two != "other snapshot-0 snapshot-1" {
		t.Errorf("pve1 has %s, and pve2 %s", one, two)
	}
	if notes := o.texts(homelabv1.EventKind_EVENT_KIND_NOTE); !strings.Contains(notes, "pve2 deletes no old snapshots") {
		t.Error(notes)
	}
}

func TestDeletingSnapshotsNamesTheHostThatIsOffAndCorrectsTheStatus(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1", "pve2", "pve3")
	c := f.up()
	c.apply(t.Context(), fleettest.Spec(3), "", true).did(t)
	c.operate(t, controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT, "").did(t)
	req := &controllerv1.DeleteSnapshotsRequest{Snapshots: []*homelabv1.Snapshot{{Name: "snapshot-1"}, {Name: "snapshot-0", Sha256: "another"}}}
	must(c.client.Pause(t.Context(), &controllerv1.PauseRequest{}))
	if _, err := c.client.DeleteSnapshots(t.Context(), req); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("during a pause: %v", err)
	}
	must(c.client.Resume(t.Context(), &controllerv1.ResumeRequest{}))
	f.stop("pve3")
	resp, err := c.client.DeleteSnapshots(t.Context(), req)
	if err != nil || len(resp.GetDeleted()) != 2 || len(resp.GetLeft()) != 1 || resp.GetLeft()[0].GetHost() != "pve3" {
		t.Fatalf("%v, %v", resp, err)
	}
	last := must(c.Clusters(t.Context()))[0].Last
	if f.snapshotsOn("pve1") != "snapshot-0" || last.Name != "snapshot-0" || !slices.Equal(last.Hosts, []string{"pve1", "pve2"}) {
		t.Errorf("pve1 has %s, and the last is %+v", f.snapshotsOn("pve1"), last)
	}
	audit := must(c.client.ListAudit(t.Context(), &controllerv1.ListAuditRequest{}))
	if !strings.Contains(audit.String(), "snapshots snapshot-1, snapshot-0") {
		t.Errorf("audit log: %v", audit)
	}
}

func TestTheLastSnapshotOfAnEarlierClusterDoesNotCount(t *testing.T) {
	noon := fleettest.Noon
	cluster := &homelabv1.ClusterRecord{CaHash: "new", Created: noon.Format(time.RFC3339)}
	for name, tc := range map[string]struct {
		last   store.SnapshotStatus
		counts bool
	}{
		"its own, from before a restore":    {store.SnapshotStatus{Cluster: "new", At: noon.Add(-time.Hour)}, true},
		"of another cluster":                {store.SnapshotStatus{Cluster: "old", At: noon.Add(time.Hour)}, false},
		"by an older controller":            {store.SnapshotStatus{At: noon.Add(time.Hour)}, true},
		"by an older controller, too early": {store.SnapshotStatus{At: noon.Add(-time.Hour)}, false},
	} {
		if got := tc.last.Of(cluster); got.At.IsZero() == tc.counts {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
