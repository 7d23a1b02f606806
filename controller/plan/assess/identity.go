package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// The servers can run another cluster than the recorded one, as when backups were restored over the VMs of an empty cluster.

// hasFinalIdentity reports whether the record says which cluster must run. Otherwise a server or a snapshot is about to say so.
func (st *State) hasFinalIdentity() bool {
	r := st.Desired.Cluster
	return st.Spec.K3s != nil && r.GetCaHash() != "" && !r.GetStale() && r.GetRestoration() == nil
}

// RestoreDecidesIdentity reports whether the cluster of the restored servers replaces the recorded one. That needs proof that
// no server of the recorded cluster is left.
func (st *State) RestoreDecidesIdentity() bool {
	isUnseen := func(g *Guest) bool { return g.Situation == Unseen && !g.hasLostVM() } // without a record, it is no voter
	if !st.hasFinalIdentity() || st.JoinsExisting() || slices.ContainsFunc(st.Servers, isUnseen) {
		return false
	}

	left := xslices.Without(st.Quorum.Voters, func(g *Guest) bool { return g.hasLostVM() && len(st.Fleet.Unseen) == 0 })
	maySurvive := func(g *Guest) bool { return !mayBringOtherCluster(st, g) }
	return len(left) > 0 && !slices.ContainsFunc(left, maySurvive)
}

// HasClusterToRecord reports whether the servers run another cluster than the recorded one, and the next run records it.
func (st *State) HasClusterToRecord() bool {
	mayReplace := st.Desired.Cluster.GetStale() || st.RestoreDecidesIdentity()
	return mayReplace && fact.IsNo(isRecordedCluster(st, st.Cluster.Identity))
}

// isRecordedCluster compares the cluster that a server shows with the record. Another CA may only have been rotated, so the
// namespace kube-system decides then.
func isRecordedCluster(st *State, seen *homelabv1.ClusterIdentity) *homelabv1.Fact {
	record := st.Desired.Cluster
	id := k3s.ClusterID{UID: seen.GetUid(), Created: seen.GetCreated().AsTime()}
	switch {
	case seen.GetCaHash() == record.GetCaHash():
		return fact.Yes("")
	case id.UID == "":
		return fact.Unknown("")
	case id.Matches(record):
		return fact.Yes("")
	}
	return fact.No("")
}

// mayBringOtherCluster reports whether Proxmox has restored a server's VM, and the server has not shown the recorded cluster.
func mayBringOtherCluster(st *State, g *Guest) bool {
	seen := g.Probe.GetK3S().GetNodes().GetCluster()
	switch recorded := isRecordedCluster(st, seen); {
	case fact.IsYes(recorded):
		return false
	case !fact.IsNo(recorded): // the server is off, or still starting
		return g.hasUnsettledRestore()
	}

	// A cluster that is younger than the restore was not in the backup.
	restored := g.Host.Time(g.VM.GetLastRestore())
	return restored.After(g.Record.Began) && restored.After(g.Host.Time(seen.GetCreated()))
}

// checkIdentity returns why the cluster that answers cannot count as the recorded one.
func checkIdentity(st *State) blocker.Reason {
	seen := st.Cluster.Identity
	if seen == nil || !st.hasFinalIdentity() {
		return blocker.Reason{}
	}

	switch recorded := isRecordedCluster(st, seen); {
	case fact.IsYes(recorded), st.RestoreDecidesIdentity():
		return blocker.Reason{}
	case !fact.IsNo(recorded):
		return blocker.Skipped("the servers have another CA than the recorded cluster, and it is unknown whether the CA was rotated").With(remediation.K3sStatus.To("to see why"))
	}
	return blocker.Refused("the running cluster is not the recorded one, and not all servers were restored from backups of it").With(
		remediation.Manual("to keep the running cluster, restore each server's VM in Proxmox, or delete that VM").Then(remediation.Apply),
		remediation.RestoreSnapshot("to return to the recorded cluster"))
}
