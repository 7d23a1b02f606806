package problem

import (
	"cmp"
	"fmt"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

var (
	wholeCluster = Subject{Type: Cluster}
	lastResort   = remediation.RestoreSnapshot("if too many servers are beyond repair")
)

// voters holds why the guests that count in the quorum do not vote. The controller counts them.
type voters struct {
	faults    []*Problem // the unintended reasons
	expected  []*Problem // the intended reasons, and boots
	standby   []string   // stopped because the Spec says so
	unchecked bool       // a voter has not been probed yet
}

func (j *judge) voters() (v voters) {
	for _, g := range j.allGuests() {
		if !g.GetVoter() {
			continue
		}

		v.unchecked = v.unchecked || IsUnchecked(g, j.hosts[g.GetHost()])
		p := j.ofGuest[g.GetName()]
		host := j.ofHost[g.GetHost()]
		if !IsReachable(j.hosts[g.GetHost()]) {
			p = cmp.Or(p, host)
		}

		rests := p == nil && (g.GetPower() == homelabv1.Power_POWER_STOPPED || g.GetPower() == homelabv1.Power_POWER_PAUSED)
		switch {
		case rests && host != nil && host.Kind == HostDrained:
			v.expected = append(v.expected, host)
		case rests && j.isStranded(g):
			v.faults = append(v.faults, host)
		case rests && g.GetHealth() == controllerv1.Health_HEALTH_STANDBY:
			v.standby = append(v.standby, g.GetName())
		case p == nil, p.Kind == GuestUnknown && p.Cause == "":
		case p.Severity == Info:
			v.expected = append(v.expected, p)
		default:
			v.faults = append(v.faults, p)
		}
	}
	return v
}

// areExplained reports whether all failing voters are stopped on purpose, or starting.
func (v voters) areExplained() bool { return len(v.faults) == 0 && len(v.expected)+len(v.standby) > 0 }

// isBeingRepaired reports whether a run works on a voter.
func (v voters) isBeingRepaired() bool {
	return slices.ContainsFunc(slices.Concat(v.faults, v.expected), func(p *Problem) bool { return p.Kind == GuestBusy })
}

// isClusterUnresponsive reports whether the cluster exists, and its API or its etcd does not answer.
func isClusterUnresponsive(c *controllerv1.ClusterStatus) bool {
	return slices.ContainsFunc(c.GetFindings(), func(f *controllerv1.ClusterFinding) bool { return f.GetKind() == "unknown" && f.GetGuest() == "" })
}

// isClusterUncreated reports whether the Spec's cluster does not exist yet.
func isClusterUncreated(c *controllerv1.ClusterStatus) bool {
	answers := fact.IsYes(c.GetApi()) || fact.IsYes(c.GetEtcd())
	return c != nil && !answers && !isClusterUnresponsive(c) && c.GetLost() == ""
}

// judgeOutage adds the problem of a cluster that does not work, or that cannot be checked. It returns nil if it works.
func (j *judge) judgeOutage(c *controllerv1.ClusterStatus, v voters) *Problem {
	unreachable := isClusterUnresponsive(c)
	needed := c.GetVoterGuestsNeeded()
	api := fact.IsYes(c.GetApi())
	n := c.GetVoterCount()
	// The power of VMs is known before etcd is asked again.
	tooFewRun := n != nil && c.GetVoters() == n.GetAll() && n.GetAll()-n.GetOff() < needed
	tooFewWork := n != nil && unreachable && !api && n.GetAll()-n.GetOff()-n.GetFailed() < needed

	var p *Problem
	switch {
	case len(c.GetFailedConversion().GetWaysOut()) > 0:
		p = j.add(ConversionFailed, wholeCluster, remediation.FromProtos(c.GetFailedConversion().GetWaysOut())[0], "The conversion from SQLite to etcd did not finish")
		p.Detail = "Kubernetes objects may be missing; they are still in " + k3s.SQLite
	case c.GetDamagedEtcd() != nil && !v.isBeingRepaired():
		p = j.addFromNote(ClusterDown, wholeCluster, c.GetDamagedEtcd(), "Kubernetes is down")
		for _, fault := range v.faults {
			if fault.Kind == K3sDown {
				fault.Fix = p.Fix
				fault.Else = remediation.Fix{}
			}
		}
	case c.GetLost() != "":
		p = j.addAdvised(ClusterLost, wholeCluster, "Kubernetes is down permanently")
		p.Detail = evidence(c.GetLost())
		j.offerServerBackups(p)
	case c.GetSplit() != "":
		p = j.addAdvised(ClusterSplit, wholeCluster, "The cluster is split")
		p.Detail = c.GetSplit()
	case tooFewRun, tooFewWork, fact.IsNo(c.GetEtcd()), c.GetVoters() > 0 && c.GetMayFail() < 0:
		p = j.addNoQuorum(c, v)
	case !unreachable:
		return nil
	case v.unchecked:
		p = j.add(ClusterUnknown, wholeCluster, remediation.Status.To("to check it now"), "Kubernetes has not been checked yet")
		p.Severity = Info
		return p
	case !api && len(c.GetUnmanagedServers()) > 0 && n.GetUnseen() > 0:
		p = j.add(ClusterUnknown, wholeCluster, hlctlFix("to see why", "k3s logs"), "The state of Kubernetes is unknown")
		p.Detail = fmt.Sprintf("no server of the Spec responds, and %d of the %d servers are outside the Spec (%s)",
			len(c.GetUnmanagedServers()), n.GetAll(), human.Abbreviate(c.GetUnmanagedServers(), maxNames))
		j.applyAdvice(p)
		return p
	case !api && n.GetUnseen() > 0 && countWorkingVoters(n) == 0:
		p = j.add(ClusterUnknown, wholeCluster, hlctlFix("to see the hosts", "hosts"), "The state of Kubernetes is unknown")
		p.Detail = "none of its servers can be checked"
		if reasons := slices.Concat(v.faults, v.expected); len(reasons) > 0 {
			j.blame(p, j.rootCause(reasons[0]))
		}
		return p
	case api:
		p = j.add(ClusterUnreachable, wholeCluster, hlctlFix("to see why", "k3s logs"), "etcd does not respond")
		p.Detail = evidence(c.GetEtcd().GetReason())
	default:
		p = j.add(ClusterUnreachable, wholeCluster, hlctlFix("to see why", "k3s logs"), "Kubernetes does not respond")
		p.Detail = evidence(c.GetApi().GetReason())
		p.Else = lastResort
		if len(v.faults) > 0 {
			p.Detail = ""
			p.Else = p.Fix
			p.Fix = j.rootCause(v.faults[0]).Fix
		}
		if !v.isBeingRepaired() {
			j.applyAdvice(p)
		}
	}

	j.explainOutage(p, v)
	return p
}

// countWorkingVoters returns the voters that are seen, and not known to fail.
func countWorkingVoters(n *controllerv1.VoterCount) int32 {
	return n.GetAll() - n.GetOff() - n.GetFailed() - n.GetUnseen()
}

// addNoQuorum adds the problem of a cluster with too few working servers.
func (j *judge) addNoQuorum(c *controllerv1.ClusterStatus, v voters) *Problem {
	p := j.add(ClusterDown, wholeCluster, hlctlFix("to see why the servers cannot reach each other", "k3s logs"), "Kubernetes is down")
	n := c.GetVoterCount()
	needed := c.GetVoterGuestsNeeded()
	up := countWorkingVoters(n)
	switch {
	case n == nil:
		p.Detail = "etcd has no quorum"
	case n.GetAll() == 1 && c.GetVoterGuests() == 1 && up == 0:
		p.Detail = "the only server is not working"
	case up < needed && len(c.GetUnmanagedServers()) == 0:
		p.Detail = fmt.Sprintf("etcd quorum needs %d of %d servers, but has %d", needed, n.GetAll(), up)
	default:
		p.Detail = "etcd has no quorum"
	}

	switch {
	case !v.isBeingRepaired() && j.applyAdvice(p):
	case int(n.GetUnseen()) > len(c.GetUnmanagedServers()) && !v.areExplained():
		p.Fix = hlctlFix("bring the servers' hosts back online. To list the hosts", remediation.Hosts)
		p.Else = remediation.RestoreSnapshot("if the hosts are permanently lost")
	case len(v.faults) > 0:
		p.Fix = j.rootCause(v.faults[0]).Fix
	case len(v.expected) > 0:
		p.Fix = j.rootCause(v.expected[0]).Fix
	default:
		p.Else = lastResort
	}
	return p
}

// explainOutage lists the failed servers below an outage, or marks it as intended. A repair does not excuse the
// outage that it repairs.
func (j *judge) explainOutage(p *Problem, v voters) {
	waits := slices.ContainsFunc(v.expected, func(e *Problem) bool { return e.Kind == GuestBusy || e.Kind == GuestStarting })
	switch {
	case p.Kind == ClusterSplit:
	case v.areExplained() && !j.wasKnownBefore(p) && (p.Kind != ClusterLost || waits):
		p.markIntended()
		if waits {
			p.Fix = v.expected[0].Fix
			p.Else = remediation.Fix{}
		} else {
			p.Title += " on purpose"
			p.Detail = ""
		}
	default:
		for _, f := range v.faults {
			j.blame(j.rootCause(f), p)
		}
	}
}

func isEtcdMember(c *controllerv1.ClusterStatus, g *controllerv1.GuestStatus) bool {
	return slices.ContainsFunc(c.GetMembers(), func(m *controllerv1.MemberStatus) bool {
		return k3s.IsEtcdMemberOf(m.GetMember().GetName(), g.GetNodeName())
	})
}

// judgeQuorumRisk adds the problem of a cluster that survives no further failure. A single server never does.
func (j *judge) judgeQuorumRisk(c *controllerv1.ClusterStatus, v voters) {
	if c.GetVoters() < 2 || c.GetMayFail() != 0 {
		return
	}

	p := j.add(QuorumAtRisk, wholeCluster, hlctlFix("to list the etcd members", "k3s members"), "Kubernetes stops if one more server fails")
	reasons := slices.Concat(v.faults, v.expected)
	for _, g := range j.status.GetGuests() { // a server that has left etcd or has not joined yet, or whose record is lost
		serves := g.GetRole() == homelabv1.Role_ROLE_SERVER || isEtcdMember(c, g)
		if own := j.ofGuest[g.GetName()]; own != nil && serves && !g.GetVoter() {
			reasons = append(reasons, own)
		}
	}

	switch {
	case len(reasons) > 0:
		p.Fix = reasons[0].Fix
		j.blame(p, reasons[0])
	case c.GetHealthyVoters() == c.GetVoters():
		p.Severity = Info
		p.Title = "With two servers, Kubernetes stops if either fails"
		p.Fix = remediation.Edit("guests", "", "add a third server to the Spec").Then(remediation.Apply)
	case len(v.standby) > 0:
		p.Detail = v.standby[0] + " is stopped, but is still an etcd member"
		j.applyAdvice(p)
		p.markIntended()
	}
}
