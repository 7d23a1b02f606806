package problem

import (
	"cmp"
	"fmt"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

var (
	wholeCluster  = Subject{Type: Cluster}
	listSnapshots = Fix{Purpose: "to choose a snapshot to restore", Command: "hlctl k3s snapshot ls", Action: Restore}
)

// voters describes the guests that count in the quorum.
type voters struct {
	all          int
	down, unseen int        // known not to vote; on a host that does not answer
	stopped      int        // the part of down whose VM is seen not to run
	off          []string   // stopped or paused, and nothing keeps a start from working
	faults       []*Problem // why voters fail, as far as nobody intended that
	excuses      []*Problem // the intended reasons, and boots
	standby      []string   // stopped because the Spec says so
}

func (j *judge) voters() (v voters) {
	named := slices.ContainsFunc(j.allGuests(), (*controllerv1.GuestStatus).GetVoter) // an older controller names none
	for _, g := range j.allGuests() {
		if !g.GetVoter() && (named || g.GetRole() != homelabv1.Role_ROLE_SERVER || g.GetUuid() == "") {
			continue
		}
		v.all++
		p, host := j.ofGuest[g.GetName()], j.ofHost[g.GetHost()]
		off := g.GetPower() == homelabv1.Power_POWER_STOPPED || g.GetPower() == homelabv1.Power_POWER_PAUSED
		switch {
		case !Answers(j.hosts[g.GetHost()]):
			v.unseen++
			p = cmp.Or(p, host)
		case off, g.GetPower() == homelabv1.Power_POWER_ABSENT:
			v.down++
			v.stopped++
		case p != nil && (p.Kind == GuestHangs || p.Kind == K3sDown || p.Kind == OldClusterData):
			v.down++
		}
		if off && !g.GetBusy() && (p == nil || p.Cause == "") && Answers(j.hosts[g.GetHost()]) && (host == nil || host.Kind != HostDrained) {
			v.off = append(v.off, g.GetName())
		}
		switch {
		case p == nil && off && host != nil && host.Kind == HostDrained:
			v.excuses = append(v.excuses, host)
		case p == nil && off && g.GetHealth() == controllerv1.Health_HEALTH_STANDBY:
			v.standby = append(v.standby, g.GetName())
		case p == nil, p.Kind == GuestUnknown && p.Cause == "":
		case p.Severity == Info:
			v.excuses = append(v.excuses, p)
		default:
			v.faults = append(v.faults, p)
		}
	}
	return v
}

// explained reports whether all voters that fail are off on purpose, or on their way.
func (v voters) explained() bool { return len(v.faults) == 0 && len(v.excuses)+len(v.standby) > 0 }

// unanswered reports whether the cluster exists, and its API or its etcd does not answer.
func unanswered(c *controllerv1.ClusterStatus) bool {
	return slices.ContainsFunc(c.GetFindings(), func(f *controllerv1.ClusterFinding) bool { return f.GetKind() == "unknown" && f.GetGuest() == "" })
}

// uncreated reports whether the Spec's cluster does not exist yet.
func uncreated(c *controllerv1.ClusterStatus) bool {
	return c != nil && !fact.IsYes(c.GetApi()) && !fact.IsYes(c.GetEtcd()) && !unanswered(c) && c.GetLost() == ""
}

// outage adds the problem of a cluster that does not work, or that cannot be checked. It returns nil if it works.
func (j *judge) outage(c *controllerv1.ClusterStatus, v voters) *Problem {
	silent, needed, api := unanswered(c), int(c.GetVoterGuestsNeeded()), fact.IsYes(c.GetApi())
	var p *Problem
	switch {
	case c.GetLost() != "":
		p = j.add(ClusterLost, wholeCluster, listSnapshots, "Kubernetes is down for good")
		p.Detail, p.Else = evidence(c.GetLost()), hlctl("to start a new, empty cluster", "apply --new-cluster")
	case c.GetSplit() != "":
		p = j.add(ClusterSplit, wholeCluster, hlctl("to see them", "k3s members"), "The cluster is split")
		p.Detail = c.GetSplit()
		switch s := c.GetSplitServers(); {
		case len(s) == 2:
			p.Fix, p.Else = hlctl("to keep that of "+s[0], "k3s rejoin", s[1]), hlctl("to keep that of "+s[1], "k3s rejoin", s[0])
		case len(s) > 2:
			p.Fix = hlctl("to see how to choose one", "k3s status")
		}
	case int(c.GetVoters()) == v.all && v.all-v.stopped < needed, // the power of VMs is known before etcd is asked again
		fact.IsNo(c.GetEtcd()), c.GetVoters() > 0 && c.GetMayFail() < 0, silent && !api && v.all-v.down < needed:
		p = j.noQuorum(c, v)
	case !silent:
		return nil
	case !api && v.unseen > 0 && v.all == v.down+v.unseen:
		p = j.add(ClusterUnknown, wholeCluster, hlctl("to see the hosts", "hosts"), "It is unknown whether Kubernetes works")
		p.Detail = "none of its servers can be checked"
		if reasons := slices.Concat(v.faults, v.excuses); len(reasons) > 0 {
			j.blame(p, j.root(reasons[0]))
		}
		return p
	case api:
		p = j.add(ClusterSilent, wholeCluster, hlctl("to see why", "k3s logs"), "etcd does not answer")
		p.Detail = evidence(c.GetEtcd().GetReason())
	default:
		p = j.add(ClusterSilent, wholeCluster, hlctl("to see why", "k3s logs"), "Kubernetes does not answer")
		p.Detail = evidence(c.GetApi().GetReason())
		if len(v.faults) > 0 {
			p.Detail, p.Fix, p.Else = "", v.faults[0].Fix, p.Fix
		}
	}
	j.explainOutage(p, v)
	return p
}

// noQuorum adds the problem of a cluster with too few working servers.
func (j *judge) noQuorum(c *controllerv1.ClusterStatus, v voters) *Problem {
	p := j.add(ClusterDown, wholeCluster, hlctl("to see why its servers do not find each other", "k3s logs"), "Kubernetes is down")
	switch needed, up := int(c.GetVoterGuestsNeeded()), v.all-v.down-v.unseen; {
	case c.GetVoterGuests() == 1 && up == 0:
		p.Detail = "its only server does not work"
	case up < needed:
		p.Detail = fmt.Sprintf("its quorum needs %d of %d servers, and has %d", needed, v.all, up)
	default:
		p.Detail = "etcd has no quorum"
	}
	switch {
	case len(v.off) > 0:
		p.Fix = act("to start its servers", Start, v.off...)
	case len(v.faults) > 0:
		p.Fix = j.root(v.faults[0]).Fix
	case len(v.excuses) > 0:
		p.Fix = j.root(v.excuses[0]).Fix
	}
	if v.unseen > 0 && len(v.off) == 0 && !v.explained() {
		p.Fix = hlctl("bring back the hosts of its servers; to see them", "hosts")
		p.Else = listSnapshots
		p.Else.Purpose = "if they are gone for good, choose a snapshot to restore"
	}
	return p
}

// explainOutage lists the failed servers below an outage, or marks it as intended. A repair does not excuse the
// outage that it repairs.
func (j *judge) explainOutage(p *Problem, v voters) {
	waits := slices.ContainsFunc(v.excuses, func(e *Problem) bool { return e.Kind == GuestBusy || e.Kind == GuestStarting })
	switch {
	case p.Kind == ClusterSplit:
	case v.explained() && !j.knownBefore(p) && (p.Kind != ClusterLost || waits):
		p.intend()
		if waits {
			p.Fix, p.Else = v.excuses[0].Fix, Fix{}
		} else {
			p.Title, p.Detail = p.Title+" on purpose", ""
		}
	default:
		for _, f := range v.faults {
			j.blame(j.root(f), p)
		}
	}
}

// quorumAtRisk adds the problem of a cluster that survives no further failure. A single server never does.
func (j *judge) quorumAtRisk(c *controllerv1.ClusterStatus, v voters) {
	if c.GetVoters() < 2 || c.GetMayFail() != 0 {
		return
	}
	p := j.add(QuorumAtRisk, wholeCluster, hlctl("to see its servers", "k3s members"), "Kubernetes stops if one more server fails")
	reasons := slices.Concat(v.faults, v.excuses)
	for _, g := range j.status.GetGuests() { // a server that has left etcd, or has not joined yet
		if own := j.ofGuest[g.GetName()]; own != nil && g.GetRole() == homelabv1.Role_ROLE_SERVER && !g.GetVoter() {
			reasons = append(reasons, own)
		}
	}
	switch {
	case len(reasons) > 0:
		p.Fix = reasons[0].Fix
		j.blame(p, reasons[0])
	case c.GetHealthyVoters() == c.GetVoters():
		p.Severity, p.Title = Info, "With two servers, Kubernetes stops if either fails"
		p.Fix = act("add a third server to the Spec, then", Apply)
	case len(v.standby) > 0:
		p.Detail, p.Fix = v.standby[0]+" is stopped, but still counts as a voter", hlctl("to take it out of the cluster", "k3s remove", v.standby[0])
		p.intend()
	}
}
