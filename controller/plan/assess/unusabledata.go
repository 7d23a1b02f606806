package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// UnusableData describes a guest whose k3s has data that the cluster cannot use. It is zero for any other guest.
type UnusableData struct {
	Why string
	// Proven is false if the data may be newer than the records, as after a restore that they lack.
	Proven bool
	// Overwritten is true if the server was restored, and the old cluster has then taken over its etcd. That happens if
	// both clusters have the same id.
	Overwritten bool
}

// Text returns the reason.
func (d UnusableData) Text() string {
	if d.Proven || d.Overwritten {
		return d.Why
	}
	return d.Why + ", and homelab cannot tell whose data is newer"
}

// Fixes returns the fixes if a person must decide.
func (d UnusableData) Fixes(guest string) []remediation.Fix {
	switch {
	case d.Overwritten:
		return []remediation.Fix{remediation.RestoreSnapshot("to restore all servers")}
	case d.Proven:
		return nil
	}
	return []remediation.Fix{remediation.Rejoin.To("to move the node's data aside and rejoin it", guest)}
}

// hasDiscardedClusterData reports whether a guest still has the k3s of a cluster that was discarded. A member name that the record lacks
// is newer than the record.
func hasDiscardedClusterData(r *records.Guest, k *homelabv1.K3SLook) bool {
	name := cluster.SelfName(k)
	mayBeRecorded := name == "" || len(r.EtcdMembers) == 0 || slices.Contains(r.EtcdMembers, name)
	return r.ClusterDiscarded && !LacksK3s(k) && mayBeRecorded
}

// hasSupersededData reports whether a server has the data of one of its earlier etcd members.
func hasSupersededData(r *records.Guest, k *homelabv1.K3SLook) bool {
	i := slices.Index(r.EtcdMembers, cluster.SelfName(k))
	return i >= 0 && i < len(r.EtcdMembers)-1
}

// isRemovedServer reports whether a person took a server out of the cluster, and it still has data.
func isRemovedServer(r *records.Guest, k *homelabv1.K3SLook) bool {
	return r.Lifecycle().Membership == records.RemovedFromCluster && fact.IsYes(k.GetServerData())
}

// markOldData marks the answers of guests with old data. If all servers went back to earlier members, as when all their VMs
// were restored, those members are the cluster.
func markOldData(want Desired, answers []cluster.Answer) {
	back := map[string]bool{}
	for _, a := range answers {
		if cluster.SelfName(a.Probe) != "" {
			back[a.Who] = hasSupersededData(new(want.Guests[a.Who]), a.Probe)
		}
	}

	someStayed := false
	for name, r := range want.Guests {
		someStayed = r.Lifecycle().InCluster() && len(r.EtcdMembers) > 0 && !back[name] && !want.GuestsOfOtherSpecs[name]
		if someStayed {
			break
		}
	}

	for i, a := range answers {
		r := want.Guests[a.Who]
		aloneWentBack := back[a.Who] && someStayed
		answers[i].Old = hasDiscardedClusterData(&r, a.Probe) || isRemovedServer(&r, a.Probe) || aloneWentBack
		answers[i].Rejoins = want.Operation.Is(OpRejoin) && want.Operation.Names(a.Who)
	}
}

// UnusableData says why the cluster cannot use the data of a node's k3s.
func (st *State) UnusableData(g *Guest) UnusableData {
	c := st.Cluster
	k := g.Probe.GetK3S()
	if g.VM == nil || g.Generation != g.Record.Generation || !g.Want.IsK3sNode() || c.Split != "" {
		return UnusableData{}
	}

	name := cluster.SelfName(k)
	member := st.EtcdMember(g)
	switch {
	case slices.Contains(c.Rejected, g.Name):
		return UnusableData{Why: "the node belongs to the cluster that you are discarding", Proven: true}
	case g.HasOldData() && g.Want.IsServer() && c.HasQuorum():
		return UnusableData{Why: "the server was restored from a backup, so its etcd data is older than the cluster's", Proven: true}
	case c.HasQuorum() && !fact.IsYes(member.GetHealthy()) && st.Quorum.WhyDataMayBeNewer(g) != "":
		return UnusableData{Why: st.Quorum.WhyDataMayBeNewer(g)}
	case c.HasEtcdMember(name) && k.GetEtcdLogLost() && fact.IsNo(member.GetHealthy()):
		return UnusableData{Why: "the node's etcd data is older than the cluster expects", Proven: true}
	case c.HasEtcdMember(name), fact.IsYes(member.GetHealthy()) && name == "":
		return UnusableData{}
	case hasDiscardedClusterData(g.Record, k):
		return UnusableData{Why: "the node belongs to the old cluster, which was discarded", Proven: true}
	case g.Record.OlderCopy && fact.IsYes(c.API): // otherwise the copy may be all that is left of the cluster
		return UnusableData{Why: "the k3s data is from an older copy of the VM, which the cluster no longer knows", Proven: true}
	case name == "" || !fact.IsYes(k.GetServerData()): // it has no member of its own
		return UnusableData{}
	case !fact.IsYes(c.Etcd) || c.Voters == 0 || member.GetLearner(): // the cluster cannot tell yet
		return UnusableData{}
	case fact.IsYes(member.GetHealthy()) && member.GetId() == k.GetEtcd().GetSelfId():
		return UnusableData{Why: "the old cluster has overwritten the restored data on this server", Overwritten: true}
	}
	return judgeUnlistedServer(g, name, member != nil)
}

// judgeUnlistedServer judges a server whose etcd member the cluster does not have. replaced is true if it has another member of
// that guest.
func judgeUnlistedServer(g *Guest, name string, replaced bool) UnusableData {
	r := g.Record
	k := g.Probe.GetK3S()
	switch recorded := slices.Contains(r.EtcdMembers, name); {
	case hasSupersededData(r, k), !r.Lifecycle().InCluster() && recorded && replaced, !r.Lifecycle().InCluster() && r.Disk.UUID != "":
		return UnusableData{Why: "the node has the data of an earlier etcd member, " + name, Proven: true}
	case isRemovedServer(r, k), recorded && !replaced:
		return UnusableData{Why: "the node was removed from the cluster, but still has etcd data", Proven: true}
	case g.FullyRecorded() && !r.Lifecycle().InCluster():
		return UnusableData{} // its join did not finish
	}
	return UnusableData{Why: "the cluster does not know its etcd member " + name}
}
