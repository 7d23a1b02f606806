package status

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// NewestSnapshot is the snapshot whose restore is rehearsed. The zero value means that its hosts could not be asked.
type NewestSnapshot struct {
	Snapshot *homelabv1.Snapshot
	// Unusable says why no copy of it can be restored.
	Unusable string
}

// rehearseRestore asks the planner whether the newest snapshot could be restored. It returns nil while there is no cluster, and
// during a move, whose copy would be an obstacle only until it is complete.
func rehearseRestore(s Spec) *controllerv1.RestoreRehearsal {
	st := s.Assessed
	if !st.ClusterExists || st.UnfinishedRestore() != "" || slices.ContainsFunc(st.Guests, st.IsInOpenMove) {
		return nil
	}
	if reason := checkRehearsal(s); reason.Blocks() {
		return &controllerv1.RestoreRehearsal{Remark: reason.Note("", "")}
	}

	newest := s.Snapshots.Newest
	r := &controllerv1.RestoreRehearsal{Snapshot: newest.Snapshot.GetName()}
	if newest.Unusable != "" {
		damaged := blocker.Refused(newest.Unusable)
		damaged.Cause = homelabv1.Cause_CAUSE_SNAPSHOT_UNUSABLE
		r.Obstacles = []*homelabv1.Note{damaged.Note("", "")}
	} else if newest.Snapshot != nil {
		r.Obstacles = plan.RehearseRestore(st, s.Seen, newest.Snapshot)
	}

	if names := unmanagedServers(st); len(names) > 0 {
		r.Remark = blocker.Info("Before a restore, you must stop the servers outside the Spec: "+strings.Join(names, ", ")).With(
			remediation.Import.To("to see their entries for the Spec", "--all")).Note("", "")
	}
	return r
}

// checkRehearsal returns why homelab is not expected to be able to restore the cluster.
func checkRehearsal(s Spec) blocker.Reason {
	st := s.Assessed
	switch datastore := st.Cluster.CheckEtcd("A restore"); {
	case st.JoinsExisting():
		return blocker.Info("homelab cannot restore the cluster of k3s.existing").With(remediation.Manual("back up that cluster with the tool that created it"))
	case datastore.Blocks():
		return blocker.Info("homelab cannot restore a cluster without embedded etcd").With(remediation.Snapshot.To("to see what you can do", "--dry-run"))
	case st.Spec.K3s.Snapshots.Every == 0:
		return blocker.Info("Periodic etcd snapshots are switched off").With(st.EditKeyFix("k3s.snapshots", "to switch them on, set k3s.snapshots.every").Then(remediation.Apply))
	case s.Snapshots.At.IsZero() && !s.Snapshots.Overdue && s.Snapshots.Failed == "":
		return blocker.Info("There is no etcd snapshot to restore yet").With(remediation.Snapshot.To("to take one now"))
	}
	return blocker.Reason{}
}

func unmanagedServers(st *assess.State) (names []string) {
	for _, v := range st.UnmanagedVoters() {
		names = append(names, v.Name)
	}
	return names
}
