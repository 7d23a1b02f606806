package assess

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// A server that is restored in Proxmox starts without homelab. While a server with newer data takes part in the election, etcd
// brings the restored servers up to date. But a majority of restored servers can elect a leader on their old data.

// hasUnsettledRestore reports whether the guest's VM was restored, and the servers have not all been healthy since.
func (g *Guest) hasUnsettledRestore() bool {
	at := g.VM.GetLastRestore()
	return at != nil && at.AsTime().After(g.Record.SettledRestore) && g.Host.Time(at).After(g.Record.Began)
}

// RestoreToSettle returns the new value for a server's SettledRestore, or zero.
func (q *Quorum) RestoreToSettle(g *Guest) time.Time {
	isUnwell := func(v *Guest) bool { return v.Condition.Health != Healthy }
	if !g.hasUnsettledRestore() || slices.ContainsFunc(q.Voters, isUnwell) {
		return time.Time{}
	}
	return g.VM.GetLastRestore().AsTime()
}

// WhyDataMayBeNewer says why a server may have newer data than the cluster, or returns "".
func (q *Quorum) WhyDataMayBeNewer(g *Guest) string {
	if g.VM == nil || !g.HasClusterData() || !g.Record.Lifecycle().InCluster() || g.hasUnsettledRestore() {
		return ""
	}

	var restored []string
	for _, v := range q.Voters {
		if v.hasUnsettledRestore() && !v.Restored() {
			restored = append(restored, v.Name)
		}
	}
	if len(restored) == 0 || q.st.UnfinishedRestore() != "" {
		return ""
	}
	if t := (cluster.Tally{Voters: len(q.Voters) + len(q.st.UnmanagedVoters()), Up: len(restored)}); !t.HasQuorum() {
		return ""
	}
	return human.Enumerate(restored) + " were restored from backups, and may have formed the cluster without the data of " + g.Name
}

// unrestoredSurvivors returns the voters that may still have the data from before the loss of other servers.
func (q *Quorum) unrestoredSurvivors() []*Guest {
	left, _ := q.Survivors((*Guest).hasUnsettledRestore)
	return left
}

// CheckOutvote returns why a restored server must not start: the restored servers could elect a leader without a server that has
// newer data.
func (q *Quorum) CheckOutvote(g *Guest) blocker.Reason {
	if !g.HasOldData() || !g.HasClusterData() || q.st.Cluster.HasQuorum() || q.st.UnfinishedRestore() != "" {
		return blocker.Reason{}
	}

	survivors := q.unrestoredSurvivors()
	op := q.st.Desired.Operation
	restored := xslices.Without(q.Voters, func(v *Guest) bool {
		staysOff := op.Is(OpStart) && !op.Everyone && !op.Names(v.Name) && v.Off()
		return staysOff || !v.hasUnsettledRestore()
	})
	tally := cluster.Tally{Voters: len(q.Voters) + len(q.st.UnmanagedVoters()), Up: len(restored)}
	if len(survivors) == 0 || !tally.HasQuorum() {
		return blocker.Reason{}
	}
	return blocker.Refused("the restored servers could outvote " + survivors[0].Name + ", which has newer data").With(remediation.RestoreSnapshot("to give all servers the same data"))
}

// checkConflict returns why the servers run but have no quorum, if a restored majority explains that.
func (q *Quorum) checkConflict() blocker.Reason {
	hasCrashed := func(g *Guest) bool { return g.Condition.Health == Unhealthy && g.VM != nil && g.Situation != Stopped }
	if q.st.Cluster.HasQuorum() || !slices.ContainsFunc(q.Voters, hasCrashed) {
		return blocker.Reason{}
	}

	for _, g := range q.Voters {
		if why := q.WhyDataMayBeNewer(g); why != "" {
			return blocker.Refused(why).With(remediation.RestoreSnapshot("to give all servers the same data"))
		}
	}
	return blocker.Reason{}
}

// AwaitsSnapshot reports whether only the restore of a snapshot repairs a server.
func (q *Quorum) AwaitsSnapshot(g *Guest) bool {
	return q.Damaged.Blocks() && (g.HasDamagedEtcd() || (g.HasClusterData() && q.checkConflict().Blocks()))
}
