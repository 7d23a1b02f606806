package assess

import (
	"cmp"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// A server can be unreachable for a moment: under load, in an election, or while its k3s restarts. That is worth waiting
// for. A cluster that is unreachable for a known reason is not, and its repair must not be held up.

// WhyClusterUnreachable says that no server answers for the API or for etcd, although enough of them run. Otherwise it returns "".
func (st *State) WhyClusterUnreachable() string {
	switch c := st.Cluster; {
	case !st.clusterMayAnswer():
		return ""
	case !fact.IsYes(c.API):
		return "the k3s API does not respond" + blocker.ReasonSuffix(c.API)
	case !fact.IsYes(c.Etcd):
		return "etcd does not respond" + blocker.ReasonSuffix(c.Etcd)
	}
	return ""
}

// WhyNodeUnreachable names a node whose k3s runs, and whose kubelet has only just stopped responding. Otherwise it returns "". Nodes
// look like that for a moment after the API has come back.
func (st *State) WhyNodeUnreachable() string {
	for _, g := range st.Guests {
		recent := g.Condition.Signal == SignalNotReady && st.Now.Sub(g.Condition.Since) < nodeLag
		if recent && fact.IsYes(g.K3sActive()) && st.Node(g).GetReady().GetCause() == homelabv1.Cause_CAUSE_KUBELET_SILENT {
			return "the kubelet of " + g.Name + " has stopped posting its status"
		}
	}
	return ""
}

// WhyAnyUnreachable returns the first result of WhyClusterUnreachable, WhyServerUnreachable and WhyNodeUnreachable that is not empty.
func (st *State) WhyAnyUnreachable() string {
	why := st.WhyClusterUnreachable()
	for _, s := range st.Quorum.Voters {
		if why == "" {
			why = st.WhyServerUnreachable(s)
		}
	}
	return cmp.Or(why, st.WhyNodeUnreachable())
}

// WhyServerUnreachable says that a server runs, and that its API or its etcd does not answer. Otherwise it returns "". s may be nil.
func (st *State) WhyServerUnreachable(s *Guest) string {
	if s == nil || !s.Responds() || s.K3sDead() || !st.clusterMayAnswer() {
		return ""
	}
	k := s.Probe.GetK3S()
	for _, known := range []*homelabv1.Fact{k.GetNodes().GetKnown(), cluster.EtcdOf(k).GetKnown()} {
		if known != nil && !fact.IsYes(known) {
			return "k3s on " + s.Name + " does not respond" + blocker.ReasonSuffix(known)
		}
	}
	return ""
}

// clusterMayAnswer reports whether there is a cluster, and nothing is known that keeps it from answering.
func (st *State) clusterMayAnswer() bool {
	damaged := st.Cluster.Lost != "" || st.Cluster.Split != "" || st.Cluster.IsEtcdFull()
	noQuorum := st.Quorum.IsCertainlyLost() || st.Quorum.IsStuck() || st.Quorum.IsCutOff()
	return st.Spec.K3s != nil && st.ClusterExists && !damaged && !noQuorum
}

// IsCertainlyLost is TooFewRun, unless enough voters may run on hosts that are up, and whose agents do not answer.
func (q *Quorum) IsCertainlyLost() bool {
	outOfSight := func(g *Guest) bool {
		return g.Host != nil && g.Host.Seen.State == homelabv1.HostState_HOST_STATE_AGENT_GONE && !g.Record.Lifecycle().Stop.IsRecorded()
	}
	if !q.TooFewRun {
		return false
	}
	mayHaveQuorum := slices.ContainsFunc(q.Voters, outOfSight) && q.Running(outOfSight).HasQuorum()
	return !mayHaveQuorum || fact.IsNo(q.st.Cluster.Etcd)
}

// lateGrace is how long after a first late answer another one counts as a fault.
const lateGrace = 5 * time.Second

// isLate reports whether QEMU, the guest agent, SSH or the API of a guest has not answered, while the guest itself has.
func isLate(st *State, g *Guest) bool {
	api := g.Probe.GetK3S().GetNodes().GetKnown()
	unanswered := g.VM.GetPower() == homelabv1.Power_POWER_UNSPECIFIED || (api != nil && !fact.IsYes(api) && fact.IsYes(st.Cluster.API))
	return (unanswered && fact.IsYes(g.Probe.GetBooted())) || (WarnIfPartlyUnreachable(st, g).Blocks() && !lacksGuestAgent(st, g))
}

// IsLateOnlyOnce reports whether a guest is late, and no later check has confirmed that. That is no reason for a warning.
func (st *State) IsLateOnlyOnce(g *Guest) bool {
	if g.VM == nil || !isLate(st, g) {
		return false
	}
	checked := cmp.Or(g.Host.Time(g.Probe.GetAt()), st.Now)
	return checked.Sub(signalSince(st, g, Symptom{Signal: SignalLate})) < lateGrace
}
