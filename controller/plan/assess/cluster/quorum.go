package cluster

import (
	"fmt"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// CheckJoin returns the reason why no server or worker may join now, or the zero Reason.
func (c *State) CheckJoin() blocker.Reason {
	switch {
	case c.Split != "":
		return c.ExplainSplit()
	case c.Lost != "":
		return c.ExplainLost()
	case c.Mismatch.Blocks():
		return c.Mismatch
	case c.CheckDatastore().Blocks():
		return c.CheckDatastore()
	case c.IsEtcdFull():
		return c.CheckWritable()
	case !fact.IsYes(c.API):
		return blocker.Skipped("the k3s API does not respond" + blocker.ReasonSuffix(c.API))
	case !fact.IsYes(c.Etcd):
		return blocker.Skipped("etcd does not respond" + blocker.ReasonSuffix(c.Etcd))
	case !c.Tally().HasQuorum():
		return blocker.Skipped("etcd has no quorum: " + c.QuorumText())
	}
	return blocker.Reason{}
}

// AwaitLearnerFix is the fix while etcd has a learner. k3s removes a learner that makes no progress.
var AwaitLearnerFix = remediation.Wait(time.Time{}, "run the command again in 5 minutes")

// CheckOtherLearner returns a reason if another server is a learner. etcd allows one learner at a time, so g may
// then neither join nor leave.
func (c *State) CheckOtherLearner(g Guest) blocker.Reason {
	for _, e := range c.Members {
		if e.GetLearner() && !g.Owns(e) {
			return blocker.Skipped(fmt.Sprintf("another server is joining (learner %s is still in etcd), and only one can join or leave at a time", MemberName(e))).With(AwaitLearnerFix)
		}
	}
	return blocker.Reason{}
}

// Removal describes a guest's removal from the cluster: its Node and etcd member, and the remaining voters.
type Removal struct {
	Node   *homelabv1.Node       // nil for none
	Member *homelabv1.EtcdMember // nil for none
	// Remaining counts the voters after the removal. QuorumText says that the quorum is kept, for a voter that may leave.
	Remaining  Tally
	QuorumText string
	// LeavesBeforeStop is true if the guest is one of two healthy servers. Stopping it would lose the quorum that its removal
	// needs, so its member is removed before its k3s stops.
	LeavesBeforeStop bool
	// IsOnlyVoter is true if the guest is the only voter, and so cannot leave.
	IsOnlyVoter bool
	// noKubelet is true if no kubelet runs for the Node, whatever its status is.
	noKubelet bool
}

// Any reports whether the guest has a Node or an etcd member.
func (r Removal) Any() bool { return r.Node != nil || r.Member != nil }

// Votes reports whether the guest is a voter.
func (r Removal) Votes() bool { return r.Member != nil && !r.Member.GetLearner() }

// IsDead reports whether both the guest's Node and its etcd member are down or absent. An unknown state counts
// as alive, unless the kubelet is known to be unreachable.
func (r Removal) IsDead() bool {
	// A server can have an etcd member without a Node, after an interrupted join or removal.
	unreachable := r.Node == nil || r.noKubelet || fact.IsNo(r.Node.GetReady()) || r.Node.GetReady().GetCause() == homelabv1.Cause_CAUSE_KUBELET_SILENT
	return unreachable && (r.Member == nil || fact.IsNo(r.Member.GetHealthy()))
}

// ObjectsText names the objects to remove, for messages.
func (r Removal) ObjectsText() string {
	var words []string
	if r.Member != nil {
		words = append(words, "etcd member")
	}
	if r.Node != nil {
		words = append(words, "Node object", "node password")
	}
	switch len(words) {
	case 0:
		return "remains"
	case 1:
		return words[0]
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}

// CheckLeave checks whether a guest may leave the cluster. Its VM stops first, and counts as a voter until it
// has left. ofGuest reports whether an etcd member has the name of any guest.
func (c *State) CheckLeave(g Guest, ofGuest func(*homelabv1.EtcdMember) bool) (Removal, blocker.Reason) {
	switch {
	case c.Split != "":
		return Removal{}, c.ExplainSplit()
	case c.Lost != "":
		return Removal{}, c.ExplainLost()
	case c.Mismatch.Blocks():
		return Removal{}, c.Mismatch
	case fact.IsNo(c.Etcd):
		return Removal{}, blocker.Refused(c.Etcd.GetReason() + "; without an etcd quorum, no node can be removed")
	case !fact.IsYes(c.API):
		return Removal{}, blocker.Skipped("the k3s API does not respond" + blocker.ReasonSuffix(c.API))
	case !fact.IsYes(c.Etcd) && (g.Server || c.Voters > 0):
		// Voters can be a forecast for a later step of the plan, which does not replace etcd's answer.
		return Removal{}, blocker.Skipped("etcd does not respond" + blocker.ReasonSuffix(c.Etcd))
	}

	var l Removal
	l.Node, l.Member = c.NodeAndEtcdMember(g)
	sameMachine := g.MachineID != "" && g.MachineID == l.Node.GetMachineId()
	// A Node stays Ready for a while after k3s was removed from its machine.
	l.noKubelet = c.isStaleNode(l.Node) || (sameMachine && !g.MayHaveK3s)
	if why := c.whyEtcdMemberAmbiguous(g, ofGuest); why != "" {
		return l, blocker.Refused(why).With(remediation.K3sMembers.To("see"))
	}
	if reason := c.CheckWritable(); reason.Blocks() && l.Any() {
		return l, reason
	}

	now := c.Tally()
	noQuorum := blocker.Refused(fmt.Sprintf("etcd has no quorum (%s), so no node can be removed", c.QuorumText()))
	if !l.Votes() {
		l.Remaining = now
		if l.Any() && !now.HasQuorum() { // etcd must record the removal
			return l, noQuorum
		}
		return l, blocker.Reason{}
	}

	stopped := now.WithStopped(l.Member)
	l.Remaining = now.Without(l.Member)
	if l.Remaining.Voters < 1 {
		l.IsOnlyVoter = true
		return l, blocker.Refused("the only server cannot leave the cluster, because it has all the cluster's data")
	}

	l.QuorumText = fmt.Sprintf("etcd keeps its quorum (%d of %d servers)", l.Remaining.Up, now.Voters)
	switch {
	case stopped.HasQuorum():
		return l, blocker.Reason{}
	case !now.HasQuorum():
		return l, noQuorum
	case !l.Remaining.HasQuorum():
		return l, blocker.Refused("etcd would lose its quorum: " + stopped.ForecastText())
	}

	l.LeavesBeforeStop = now.Voters == 2
	l.QuorumText = fmt.Sprintf("etcd shrinks from %d servers to %d", now.Voters, l.Remaining.Voters)
	return l, blocker.Refused(fmt.Sprintf("etcd would lose its quorum (%s), because the server must stop before it can leave; that leaves %d of %d healthy, with %d needed",
		c.CountsText(), stopped.Up, stopped.Voters, stopped.Needed())).With(remediation.Edit("guests", "", "add another server first").Then(remediation.Plan))
}

// whyEtcdMemberAmbiguous returns why a server's etcd member cannot be identified, or "": two voters have its name, or the
// member at its address has a name that belongs to no guest. Counting the wrong member, or none, would lose a
// vote unnoticed.
func (c *State) whyEtcdMemberAmbiguous(g Guest, ofGuest func(*homelabv1.EtcdMember) bool) string {
	if !g.Server {
		return ""
	}

	var named, strange []string
	for _, e := range c.Members {
		switch {
		case e.GetName() == "":
		case g.Owns(e):
			if !e.GetLearner() {
				named = append(named, e.GetName())
			}
		case g.HasPeer(e) && !ofGuest(e):
			strange = append(strange, e.GetName())
		}
	}

	switch {
	case len(named) > 1:
		return "two etcd members have the name of this server: " + strings.Join(named, ", ")
	case len(named) == 0 && len(strange) > 0:
		return "etcd member " + strange[0] + " has the address of this server, but a different name"
	}
	return ""
}
