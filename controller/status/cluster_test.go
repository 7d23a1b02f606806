package status

import (
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

func TestLastSnapshotIsNotOnARemovedHost(t *testing.T) {
	st := &assess.State{Desired: assess.Desired{Removed: map[string]bool{"pve1": true}}}
	s := &controllerv1.ClusterStatus{}

	addSnapshots(s, st, Snapshots{Hosts: []string{"pve1", "pve2"}}, "", time.Time{})
	if got := s.GetLastSnapshotOn(); !slices.Equal(got, []string{"pve2"}) {
		t.Errorf("LastSnapshotOn = %v, want only pve2", got)
	}
}
