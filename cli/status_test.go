package cli

import (
	"strings"
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

func TestARestoreIsOnlyAProblemWhenNoRunCarriesItOut(t *testing.T) {
	r := newRig(t)
	for run, shown := range map[int64]bool{0: true, 7: false} {
		r.Fleet = well()
		r.Fleet.Run = run
		r.Fleet.Cluster.Findings = []*controllerv1.ClusterFinding{{Kind: "restore", Bad: true, Text: "the restore has not finished"}}
		if got := r.Run("status"); strings.Contains(got.Out, "the restore has not finished") != shown {
			t.Errorf("with run %d: %+v", run, got)
		}
	}
}
