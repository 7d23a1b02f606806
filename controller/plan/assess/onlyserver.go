package assess

import homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"

// The only server of a cluster cannot leave it and join again. So its recreation takes an etcd snapshot, and writes that into
// the cluster's record as its Restoration, with the server as FirstGuest. A restore that discards the cluster also clears
// CaHash. This one does not, and the workers stay in the cluster.
//
// Nothing is discarded while the old system disk is in its VM: a start brings the cluster back, and the snapshot then no
// longer counts. Without that disk, the cluster does not exist, and any plan for the server restores it.

// RestoreKeepsWorkers reports whether a record has the Restoration of the only server's recreation. r may be nil.
func RestoreKeepsWorkers(r *homelabv1.ClusterRecord) bool {
	return r.GetRestoration() != nil && r.GetCaHash() != ""
}

// serverInRecreation computes State.InRecreation. A record from a backup may be older than the end of the recreation.
func serverInRecreation(st *State) *Guest {
	r := st.Desired.Cluster
	g := st.byName[r.GetFirstGuest()]
	if !RestoreKeepsWorkers(r) || r.GetStale() || g == nil {
		return nil
	}
	if works := g.Record.Lifecycle().InCluster() && !g.Record.Recreating; works {
		return nil
	}
	return g
}

// isDataOnlyInSnapshot reports whether the server in recreation has lost its old system disk, and was not restored yet.
func (st *State) isDataOnlyInSnapshot() bool {
	switch g := st.InRecreation; {
	case g == nil:
		return false
	case g.VM == nil:
		return g.Situation != Unseen
	default:
		return g.NeverJoined() || st.MissingSystemDisk(g) != nil
	}
}

// AwaitsRestore reports whether the guest is the only server, and its recreation has left the cluster only in a snapshot.
func (st *State) AwaitsRestore(g *Guest) bool {
	return st.InRecreation != nil && st.InRecreation.Name == g.Name && st.isDataOnlyInSnapshot()
}

// StoppedForRecreation reports whether the guest is the only server, and its recreation has left it stopped with its old disk.
// It may have run since its snapshot, while no controller saw that.
func (st *State) StoppedForRecreation(g *Guest) bool {
	return st.InRecreation != nil && st.InRecreation.Name == g.Name && g.Situation == Stopped && !st.isDataOnlyInSnapshot()
}

// RecreationSnapshot returns the snapshot that the recreation of the only server has taken, once the server has lost its old
// disk. Until then it returns nil, because that disk may have later data.
func (st *State) RecreationSnapshot(g *Guest) *homelabv1.Snapshot {
	if !st.AwaitsRestore(g) {
		return nil
	}
	return st.Desired.Cluster.GetRestoration().GetSnapshot()
}
