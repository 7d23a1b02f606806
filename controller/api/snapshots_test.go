package api

import (
	"testing"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

func TestRestoreIdentifiesClusterOfSnapshot(t *testing.T) {
	home := &spec.Spec{Name: "home", Guests: map[string]*spec.Guest{"server-1": {}}}
	trial := fleet.Cluster{Spec: &spec.Spec{Name: "trial", Guests: map[string]*spec.Guest{"try-1": {}}}, Record: &homelabv1.ClusterRecord{Id: "t"}}
	running := fleet.Clusters{{Spec: home, Record: &homelabv1.ClusterRecord{Id: "h"}}, trial}
	destroyed := fleet.Clusters{{Spec: home, Last: store.SnapshotStatus{Cluster: "h"}}, trial}

	for name, tc := range map[string]struct {
		specs          fleet.Clusters
		snap           *homelabv1.Snapshot
		other, keepsID bool
		otherSpec      string
	}{
		"its own": {specs: running, snap: &homelabv1.Snapshot{Cluster: "h", Spec: "before-rename"}, other: false, keepsID: true, otherSpec: ""},
		"after destroy": {
			specs: destroyed, snap: &homelabv1.Snapshot{Cluster: "h", Spec: "before-rename"}, other: false,
			keepsID: true, otherSpec: "",
		},
		"with lost records":          {specs: nil, snap: &homelabv1.Snapshot{Cluster: "h", Spec: "home"}, other: false, keepsID: true, otherSpec: ""},
		"a release took it":          {specs: nil, snap: &homelabv1.Snapshot{Cluster: "h", Guest: "server-1"}, other: false, keepsID: true, otherSpec: ""},
		"of its earlier cluster":     {specs: running, snap: &homelabv1.Snapshot{Cluster: "x", Spec: "home"}, other: true, keepsID: true, otherSpec: ""},
		"of another Spec's, ended":   {specs: destroyed, snap: &homelabv1.Snapshot{Cluster: "x", Spec: "trial"}, other: true, keepsID: false, otherSpec: ""},
		"of another Spec's, running": {specs: destroyed, snap: &homelabv1.Snapshot{Cluster: "t", Spec: "trial"}, other: true, keepsID: false, otherSpec: "trial"},
		"the same, from a release":   {specs: running, snap: &homelabv1.Snapshot{Guest: "try-1"}, other: true, keepsID: false, otherSpec: "trial"},
	} {
		op := &assess.Operation{Snapshot: tc.snap}
		compareClusters(op, home, tc.specs)
		if op.OtherCluster != tc.other {
			t.Errorf("%s: OtherCluster = %t, want %t", name, op.OtherCluster, tc.other)
		}
		if op.OtherSpec != tc.otherSpec {
			t.Errorf("%s: OtherSpec = %q, want %q", name, op.OtherSpec, tc.otherSpec)
		}
		if keepsID := op.NextCluster == tc.snap.GetCluster(); keepsID != tc.keepsID {
			t.Errorf("%s: NextCluster = %q, want the snapshot's id: %t", name, op.NextCluster, tc.keepsID)
		}
	}
}
