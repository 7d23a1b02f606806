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

// New guests boot, and their API does not answer yet. That is only a problem when no run is at work on it.
func TestAFirstApplyIsNoAlarm(t *testing.T) {
	r := newRig(t)
	r.Fleet = mute()
	r.Fleet.Guests[0].Health = controllerv1.Health_HEALTH_BOOTING
	if got := r.Run("status"); strings.Count(got.Out, "\n! ") != 2 {
		t.Errorf("without a run: %s", got.Out)
	}
	r.Fleet.Run = 1
	if got := r.Run("status"); strings.Contains(got.Out, "\n! ") || !strings.Contains(got.Out, "- not ready yet: k3s-1") {
		t.Errorf("during a run: %s", got.Out)
	}
}

// A run that creates nothing, such as a snapshot, hides no problem.
func TestARunHidesNoBrokenServer(t *testing.T) {
	r := newRig(t)
	r.Fleet = well()
	r.Fleet.Run, r.Fleet.Guests[0].Health = 1, controllerv1.Health_HEALTH_UNWELL
	r.Fleet.Cluster.Findings = []*controllerv1.ClusterFinding{{Kind: "not-member", Guest: "k3s-1", Bad: true, Text: "its etcd member is unhealthy"}}
	if got := r.Run("status"); !strings.Contains(got.Out, "! k3s-1 unhealthy") {
		t.Errorf("an unhealthy etcd member: %s", got.Out)
	}
	r.Fleet = mute()
	r.Fleet.Run, r.Fleet.Guests[0].Health = 1, controllerv1.Health_HEALTH_UNKNOWN
	if got := r.Run("status"); strings.Contains(got.Out, "\n! ") {
		t.Errorf("before there is a cluster: %s", got.Out)
	}
	r.Fleet.Cluster.Findings = []*controllerv1.ClusterFinding{{Kind: "unknown", Bad: true, Text: "the k3s API does not answer"}}
	if got := r.Run("status"); !strings.Contains(got.Out, "! the k3s API did not answer") {
		t.Errorf("a silent API: %s", got.Out)
	}
}
