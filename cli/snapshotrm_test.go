package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestSnapshotRmWarnsAboutAClustersLastSnapshot(t *testing.T) {
	list := &controllerv1.ListSnapshotsResponse{Specs: map[string]string{"h": "home"}, Snapshots: []*homelabv1.Snapshot{
		{Name: "b", Cluster: "h", Host: "pve1"}, {Name: "a", Cluster: "h", Host: "pve1"}, {Name: "a", Cluster: "h", Host: "pve2"},
		{Name: "t", Cluster: "t", Spec: "trial", Host: "pve1"}, {Name: "old", Host: "pve3"},
		{Name: "twice", Cluster: "x", Sha256: "11", Host: "pve1"}, {Name: "twice", Cluster: "x", Sha256: "22", Host: "pve2"},
	}}

	for names, want := range map[string]string{
		"a a":    "\n\n1 snapshot to delete.",
		"a b":    "\n\n! b is the last snapshot of cluster home, which cannot be restored until a new snapshot is taken\n2 snapshots to delete.",
		"t":      "! t is the last snapshot of cluster trial (t), which cannot be restored without it",
		"old":    "! old may be the last snapshot of its cluster",
		"a typo": `nothing was done: there is no snapshot "typo"`,
		"twice":  "twice matches several snapshots",
		"22":     "\n\n1 snapshot to delete.",
	} {
		var out strings.Builder
		if going, staying, err := selectSnapshots(list, strings.Fields(names)); err != nil {
			out.WriteString(err.Error())
		} else {
			showRemoval(&terminal.Terminal{Out: &out, Columns: 200, Now: time.Now}, going, removalWarnings(list, going, staying))
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("rm %s: want %q in:\n%s", names, want, out.String())
		}
	}
}
