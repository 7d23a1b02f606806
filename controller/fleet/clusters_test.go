package fleet

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

func TestSnapshotsOfOneSpecAreThoseOfItsClusters(t *testing.T) {
	all := Clusters{
		{Spec: &spec.Spec{Name: "home"}, Record: &homelabv1.ClusterRecord{Id: "h"}},
		{Spec: &spec.Spec{Name: "trial", Guests: map[string]*spec.Guest{"try-1": {}}}},
	}
	for name, want := range map[string]string{"home": "renamed unknown", "trial": "destroyed released unknown"} {
		var got []string
		for _, snap := range all.SnapshotsOfSpec(name, []*homelabv1.Snapshot{
			{Name: "renamed", Cluster: "h", Spec: "trial"}, {Name: "destroyed", Cluster: "t", Spec: "trial"}, {Name: "released", Guest: "try-1"}, {Name: "unknown"},
		}) {
			got = append(got, snap.GetName())
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s has %v", name, got)
		}
	}
}
