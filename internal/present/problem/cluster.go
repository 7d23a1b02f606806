package problem

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// judgeCluster adds the problems of the k3s cluster, and lists the affected nodes below those problems.
func (j *judge) judgeCluster() {
	c := j.status.GetCluster()
	if c == nil {
		return
	}

	v := j.voters()
	outage := j.judgeOutage(c, v)
	etcd := j.judgeEtcd(c)
	first := len(j.all)
	if outage == nil {
		j.judgeQuorumRisk(c, v)
		j.judgeVIP(c)
		j.judgeCordons(c)
	}
	j.addFindings(c, outage)
	j.judgeRehearsal(c.GetRehearsal())

	// Such states are temporary during a run.
	if LockedRun(j.status) != 0 && slices.ContainsFunc(j.allGuests(), (*controllerv1.GuestStatus).GetBusy) {
		for _, p := range j.all[first:] {
			if !j.wasKnownBefore(p) && p.Cause == "" {
				p.Fix = hlctlFix("to follow the run", "runs follow")
				p.Else = remediation.Fix{}
				p.markIntended()
			}
		}
	}

	j.blameNodes(cmp.Or(outage, etcd))
	j.judgePlacement()
}

// blameNodes lists the nodes that cannot be checked below a problem of the cluster, which may be nil.
func (j *judge) blameNodes(cause *Problem) {
	if cause == nil || cause.Kind == EtcdFilling {
		return
	}
	for _, g := range j.status.GetGuests() {
		if p := j.ofGuest[g.GetName()]; p != nil && p.Kind == GuestUnknown && p.Cause == "" && g.GetNodeName() != "" {
			p.Detail = "" // it repeats the cause
			j.blame(p, cause)
		}
	}
}

// judgeEtcd adds an alarm of etcd, or a database that nears its quota. It returns nil if there is neither.
func (j *judge) judgeEtcd(c *controllerv1.ClusterStatus) *Problem {
	space := c.GetEtcdSpace()
	size := fmt.Sprintf("the database size is %s of a %s quota, with %s in use", human.Size(space.GetBytes()), human.Size(space.GetQuotaBytes()), human.Size(space.GetUsedBytes()))

	var p *Problem
	switch {
	case slices.Contains(c.GetEtcdAlarms(), k3s.AlarmCorrupt):
		p = j.add(EtcdCorrupt, wholeCluster, remediation.RestoreSnapshot("to restore the cluster"), "etcd is corrupt")
		p.Detail = "the etcd members have inconsistent data (alarm CORRUPT)"
	case slices.Contains(c.GetEtcdAlarms(), k3s.AlarmNoSpace):
		p = j.addAdvised(EtcdFull, wholeCluster, "etcd is full")
		p.Detail = "Kubernetes rejects all changes (alarm NOSPACE)"
		if space != nil {
			p.Detail += "; " + size
		}
	case k3s.NearQuota(space.GetBytes(), space.GetQuotaBytes()):
		p = j.addAdvised(EtcdFilling, wholeCluster, "etcd is nearly full")
		p.Detail = size
	}
	return p
}

// kubectlFix returns a fix that runs kubectl in a server, so that it needs no kubeconfig.
func (j *judge) kubectlFix(purpose, args string) remediation.Fix {
	for _, g := range j.status.GetGuests() {
		if g.GetRole() == homelabv1.Role_ROLE_SERVER && fact.IsYes(g.GetLook().GetK3S().GetNodes().GetKnown()) && IsReachable(j.hosts[g.GetHost()]) {
			return remediation.InGuest(g.GetName(), purpose, "sudo k3s kubectl "+args)
		}
	}
	return hostCommandFix("", purpose, "kubectl "+args)
}

// judgeVIP adds a problem for a virtual IP at which the API does not answer.
func (j *judge) judgeVIP(c *controllerv1.ClusterStatus) {
	if !fact.IsNo(c.GetVipAnswers()) || !fact.IsYes(c.GetApi()) || !slices.ContainsFunc(j.status.GetGuests(), (*controllerv1.GuestStatus).GetVoter) {
		return
	}
	p := j.addAdvised(VIPUnreachable, wholeCluster, "The virtual IP %s does not respond", c.GetVip())
	p.Detail = "kubectl cannot reach the cluster at this address"
	p.Else = j.kubectlFix("to check that kube-vip is running", "get pods -A")
	j.blame(p, j.find(j.label, EtcdFull)) // kube-vip cannot renew its lease
}

// judgeCordons adds the cordoned Nodes of healthy guests. The cordon of any other guest is the lesser problem.
func (j *judge) judgeCordons(c *controllerv1.ClusterStatus) {
	cordoned := map[string]bool{}
	for _, n := range c.GetNodes() {
		cordoned[n.GetName()] = n.GetCordoned()
	}

	for _, g := range j.status.GetGuests() {
		if !cordoned[g.GetNodeName()] || g.GetHealth() != controllerv1.Health_HEALTH_HEALTHY || g.GetBusy() {
			continue
		}

		p := j.add(NodeCordoned, guestSubject(g), j.kubectlFix("to uncordon it", "uncordon "+g.GetNodeName()), "Node %s is cordoned", g.GetNodeName())
		p.Detail = "no new pods are scheduled on the node"
		if g.GetOwnCordon() {
			p.Detail = "a run drained the node, but did not finish"
			p.Fix = seePlan
			j.applyAdvice(p)
		}
		if drain := j.find(g.GetHost(), HostDrained, HostBack); drain != nil {
			p.Detail = ""
			j.blame(p, drain)
		}
	}
}

// addFindings adds the differences between the Spec and the cluster that no other problem covers. outage may be nil.
func (j *judge) addFindings(c *controllerv1.ClusterStatus, outage *Problem) {
	for _, f := range c.GetFindings() {
		if !f.GetBad() {
			continue
		}

		text := evidence(f.GetText(), remediation.FromProtos(f.GetWaysOut())...)
		named := Subject{Type: Cluster, Name: f.GetName()}
		switch f.GetKind() {
		case "restore":
			p := j.addAdvised(RestoreUnfinished, wholeCluster, "The restore of snapshot %s has not finished", f.GetName())
			if LockedRun(j.status) != 0 {
				p.Fix = hlctlFix("to follow the run", "runs follow")
				p.markIntended()
			}
		case "identity":
			fixes := append(remediation.FromProtos(f.GetWaysOut()), seePlan, seePlan)
			p := j.add(OtherCluster, wholeCluster, fixes[0], "The servers run another cluster")
			p.Detail = text
			p.Else = fixes[1]
		case "snapshot":
			p := j.addAdvised(SnapshotOverdue, wholeCluster, "An etcd snapshot is overdue")
			p.Detail = text
			j.blame(p, outage)
		case "no-cni":
			p := j.addAdvised(NoCNI, wholeCluster, "Nodes are waiting for a CNI")
			p.Detail = text
			p.Else = j.kubectlFix("if a CNI is installed, check its pods", "get pods -A")
		case "ghost-node":
			p := j.add(GhostNode, named, j.kubectlFix("if the machine no longer exists", "delete node "+f.GetName()), "%s", text)
			if f.GetGuest() != "" {
				p.Fix = hlctlFix("to see what apply would do with the node", "plan")
			}
		case "ghost-member":
			j.add(GhostEtcdMember, named, hlctlFix("to list the etcd members", "k3s members"), "%s", text)
		case "version", "address", "config", "certificate":
			j.addSettingsFinding(f, text)
		}
	}
}

// addSettingsFinding adds a finding about a node's settings. A guest that is not healthy has a greater problem.
func (j *judge) addSettingsFinding(f *controllerv1.ClusterFinding, text string) {
	about := Subject{Type: Cluster, Name: f.GetName()}
	title := "The servers have different settings"
	if i := slices.IndexFunc(j.status.GetGuests(), func(g *controllerv1.GuestStatus) bool { return g.GetName() == f.GetGuest() }); i >= 0 {
		g := j.status.GetGuests()[i]
		if g.GetBusy() || j.ofGuest[g.GetName()] != nil {
			return
		}
		about = guestSubject(g)
		title = g.GetName() + " differs from the Spec"
	}
	j.add(NodeDiffers, about, hlctlFix("to see the required changes", "plan"), "%s", title).Detail = text
}

// judgePlacement adds the problem of a host whose loss costs the quorum.
func (j *judge) judgePlacement() {
	hostOf := map[string]string{}
	usable := 0
	for _, g := range j.allGuests() {
		if g.GetVoter() {
			hostOf[g.GetName()] = g.GetHost()
		}
	}
	for _, h := range j.status.GetHosts() {
		if h.GetState() != homelabv1.HostState_HOST_STATE_DISABLED {
			usable++
		}
	}

	host, servers := k3s.HostWithServerMajority(hostOf)
	allAreGuests := int(j.status.GetCluster().GetVoterGuests()) == len(hostOf) && len(j.status.GetCluster().GetUnmanagedServers()) == 0
	// With one host there is no choice, and with two servers every placement is as bad.
	if host == "" || usable < 2 || len(hostOf) < 3 || !allAreGuests {
		return
	}

	fix := remediation.Edit("guests", "", "assign one of these servers to another host in the Spec").Then(remediation.Apply)
	p := j.add(ServersOnOneHost, wholeCluster, fix, "Kubernetes stops if %s fails", host)
	p.Detail = fmt.Sprintf("the host runs %d of the %d servers (%s)", len(servers), len(hostOf), strings.Join(servers, ", "))
	if usable < 3 {
		p.Severity = Info
		p.Fix = hlctlFix("to see how to add a third host", "help hosts add")
	}
}
