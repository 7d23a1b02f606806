package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// A guest is cut off if its old network is gone: the host cannot reach the guest, the cluster does not hear from it, and only a
// restart gives it the Spec's address or gateway. That restart cannot wait for a drain or for Kubernetes.

// IsOffNetwork reports whether the guest runs, and its host gets no answer at its address.
func (g *Guest) IsOffNetwork() bool {
	if g.VM.GetPower() != homelabv1.Power_POWER_RUNNING || !fact.IsNo(g.Probe.GetSsh()) {
		return false
	}

	// The host agent also tries the guest's next address, and reports a refusal there in place of the timeout.
	hasNextAddress := g.SpecEntry != nil && change.NextAddress(g.Record.GuestSettings, 0, g.SpecEntry.NICs[0].Address) != ""
	return isSSHUnreachable(g.Probe.GetSshWhy()) || (hasNextAddress && g.Probe.GetSshWhy() == sshRefused)
}

// AwaitsNewAddress reports whether only the QEMU guest agent answers in a guest that has booted, and the Spec has an address or
// a gateway that needs a restart.
func (st *State) AwaitsNewAddress(g *Guest) bool {
	onlyGuestAgent := fact.IsNo(g.Probe.GetSsh()) && fact.IsYes(g.VM.GetGuestAgent())
	if !onlyGuestAgent || g.SpecEntry == nil || g.NeverBooted() {
		return false
	}

	bootIsOver := g.Condition.Health != Booting || bootDeadline(st, g, st.Now).IsZero()
	pending := change.PendingAddresses(change.GuestSettings(st.Spec, g.SpecEntry), g.Record.GuestSettings)
	return bootIsOver && (st.Drift(g).HasNewAddress() || len(pending) > 0)
}

func isCutOff(st *State, g *Guest) bool {
	switch {
	case !g.IsOffNetwork() || !st.AwaitsNewAddress(g):
		return false
	case !g.Want.IsK3sNode():
		return true
	case fact.IsYes(st.Cluster.API):
		heard, _ := clusterContact(st, g)
		return heard == ""
	}

	// A server that can be reached, or that cannot be checked, may still hear from the guest.
	mayHear := slices.ContainsFunc(st.Quorum.Voters, func(s *Guest) bool { return !s.IsOffNetwork() && !s.Off() })
	return !mayHear && !st.JoinsExisting() && len(st.UnmanagedVoters()) == 0
}

// IsCutOff reports whether the cluster does not answer because its servers are cut off.
func (q *Quorum) IsCutOff() bool {
	return !q.st.Cluster.HasQuorum() && slices.ContainsFunc(q.Voters, func(s *Guest) bool { return s.CutOff })
}

// CheckCutOffServers refuses new addresses for several servers that are all cut off. etcd learns an address only while the
// servers reach each other, so the restarts would end a cluster that may still work.
func (q *Quorum) CheckCutOffServers() blocker.Reason {
	var moving []string
	for _, s := range q.Voters {
		if s.CutOff && s.SpecEntry.NICs[0].Address.Addr() != s.Want.NICs[0].Address.Addr() {
			moving = append(moving, s.Name)
		}
	}
	if len(moving) == 0 || len(q.Voters) < 2 || q.st.Cluster.HasQuorum() {
		return blocker.Reason{}
	}

	return blocker.Refused("the servers are unreachable, and etcd can only learn their new addresses while the old ones work").With(
		remediation.Manual("connect the old subnet again for this change, with a route to the new one").Then(remediation.Apply),
		remediation.Restart.To("or restart them anyway, and expect to restore a snapshot", moving...).Then(remediation.Status))
}
