package assess

import (
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// HasDamagedEtcd reports whether the guest is a server whose k3s does not start, because etcd cannot read its files.
func (g *Guest) HasDamagedEtcd() bool {
	k := g.Probe.GetK3S()
	return k.GetEtcdDamaged() && g.HasClusterData() && fact.IsYes(k.GetServerData()) && !g.Record.SQLite
}

// checkDamaged computes Damaged. While the other voters can form a quorum, a damaged server is repaired like any other.
func (q *Quorum) checkDamaged() blocker.Reason {
	var damaged []string
	for _, g := range q.Voters {
		if g.HasDamagedEtcd() {
			damaged = append(damaged, g.Name)
		}
	}

	voters := len(q.Voters) + len(q.st.UnmanagedVoters())
	intact := cluster.Tally{Voters: voters, Up: voters - len(damaged)}
	if len(damaged) == 0 || intact.HasQuorum() || q.st.Cluster.HasQuorum() || q.st.JoinsExisting() {
		return blocker.Reason{}
	}
	return blocker.Refused("the etcd database on " + human.Enumerate(damaged) + " is damaged, which no restart repairs").With(
		remediation.RestoreSnapshot("to restore the cluster"))
}
