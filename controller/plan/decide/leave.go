package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// checkLeave returns what the cluster loses when a guest leaves, and why the guest must stay. One of two servers may
// leave only if a person removes, deletes or recreates it by name.
func checkLeave(p *planner, g *assess.Guest) (cluster.Removal, blocker.Reason) {
	l, reason := p.CheckLeave(g)
	if p.demoted != "" && p.demoted != g.Name && l.Votes() && !reason.Blocks() {
		return l, blocker.Skipped(p.demoted + " stops being a server in this plan, which changes the quorum").With(waitFix("try again afterwards"))
	}

	removed := p.Desired.Operation.Is(assess.OpRemove) && p.Desired.Operation.Names(g.Name)
	switch {
	case l.IsOnlyVoter:
		return l, reason.With(onlyServerFix(p, g))
	case l.LeavesBeforeStop && (removed || p.Deletes(g.Name) || isRecreatedByName(p, g)):
		return l, blocker.Reason{}
	}
	l.LeavesBeforeStop = false
	return l, reason
}

// isRecreatedByName reports whether a person asks for the recreation of this very guest, and it can still run commands.
func isRecreatedByName(p *planner, g *assess.Guest) bool {
	op := p.Desired.Operation
	named := p.Desired.Destroy[g.Name] || (op.Is(assess.OpRecreate) && op.Names(g.Name))
	// One of two servers removes its own etcd member, which an unreachable server cannot do.
	return op.Recreates() && named && g.Situation == assess.Booted
}

// isOneOfTwoServers reports whether the guest is one of two healthy servers, and can take itself out of etcd.
func isOneOfTwoServers(p *planner, g *assess.Guest) bool {
	l, _ := p.CheckLeave(g)
	return l.LeavesBeforeStop && g.Situation == assess.Booted
}

// checkDeparture adds the reasons against taking a node out of the cluster, and returns what the cluster loses.
// asServer is true if the guest joins again as a server.
func checkDeparture(p *planner, g *assess.Guest, asServer bool, f *blocker.Reasons) cluster.Removal {
	l, reason := checkLeave(p, g)
	f.Add(reason)
	if asServer || l.Member != nil { // while etcd has another learner, no server may leave or join
		f.Add(p.Cluster.CheckOtherLearner(g.ClusterGuest()))
	}
	if l.Any() && !reason.Blocks() {
		_, none := healthyServer(p, g)
		f.Add(none)
	}
	return l
}

// decideDeparture describes how a node leaves the cluster. Its pods move away first. If some stay, nothing more happens,
// unless a person named the guest with --ignore-budgets.
func decideDeparture(p *planner, g *assess.Guest, l cluster.Removal, reason string) *NodeRemoval {
	d := &NodeRemoval{Removal: l, Reason: reason}
	if !l.Any() {
		return d
	}
	d.Via, _ = healthyServer(p, g)
	d.Drains = d.Via != nil && canDrain(g, l)
	d.IgnoresBudgets = d.Drains && ignoreBudgets(p, g)
	return d
}

// ignoreBudgets reports whether a person lets a guest lose its disk although pods cannot be evicted, and warns of that.
func ignoreBudgets(p *planner, g *assess.Guest) bool {
	named := p.Desired.IgnoreBudgets[g.Name]
	if named {
		p.note(g, blocker.Warning("--ignore-budgets: "+DrainTimeoutText(g)+", so data that exists only on this node may be lost"))
	}
	return named
}

// healthyServer returns a server other than g through which the cluster can be changed: a voter with a Ready Node that
// answers over SSH, on a host that may do etcd work. Otherwise it returns nil and the reason. g may be nil.
func healthyServer(p *planner, g *assess.Guest) (*assess.Guest, blocker.Reason) {
	if reason := p.Cluster.CheckWritable(); reason.Blocks() {
		return nil, reason
	}
	return serverFor(p, g, "no other server can remove this node from the cluster")
}

// serverFor is healthyServer for work that writes nothing. none is the beginning of the reason.
func serverFor(p *planner, g *assess.Guest, none string) (*assess.Guest, blocker.Reason) {
	if p.Cluster.Lost != "" {
		return nil, p.Cluster.ExplainLost().As(blocker.Skipped)
	}

	var f blocker.Reasons
	for _, s := range p.servers {
		itself := g != nil && s.Name == g.Name
		seen := s.VM != nil && s.Host.Obs != nil
		if itself || !seen || !s.Want.IsServer() {
			continue // the last case is a server that this plan recreates as a worker
		}
		reason := checkServerUsable(p, s)
		if !reason.Blocks() {
			return s, reason
		}
		f.AddOnce(reason)
	}
	return nil, cmp.Or(f.Reason().As(blocker.Skipped).WithPrefix(none+": "), blocker.Skipped(none))
}

// checkServerUsable returns why the cluster cannot be reached through a server during this plan.
func checkServerUsable(p *planner, s *assess.Guest) blocker.Reason {
	switch {
	case s.Host == s.Target: // this plan moves it
		return blocker.Skipped(s.Name + " moves to " + s.Target.Name + " first").With(thenApply)
	case p.Desired.Operation.Maintains(s.Host.Name):
		return blocker.Skipped(s.Name + " is on the same host")
	}
	return checkClusterReachable(p, s)
}

// checkClusterReachable returns why the cluster cannot be reached through a server now. While etcd is full, its API need not answer.
func checkClusterReachable(p *planner, s *assess.Guest) blocker.Reason {
	switch k := s.Probe.GetK3S(); {
	case s.Host.Blocked.Blocks():
		return s.Host.Blocked
	case s.Host.CheckClock().Blocks():
		return s.Host.CheckClock()
	case !fact.IsYes(s.Probe.GetSsh()) || !fact.IsYes(s.Probe.GetBooted()):
		return blocker.Skipped(s.Name + " cannot be checked" + blocker.ReasonSuffix(s.Probe.GetSsh()))
	case !fact.IsYes(cluster.EtcdOf(k).GetKnown()), !fact.IsYes(k.GetNodes().GetKnown()) && !p.Cluster.IsEtcdFull():
		return blocker.Skipped("k3s on " + s.Name + " does not respond" + blocker.ReasonSuffix(k.GetNodes().GetKnown()))
	case !p.IsHealthyVoter(s):
		return blocker.Skipped(s.Name + " is not a healthy etcd member")
	}
	return blocker.Reason{}
}

// checkStaleRemoval returns why the Node and etcd member of an earlier VM must not be removed. They block the join of the
// new VM. If they still answer, another machine may have the guest's name.
func checkStaleRemoval(p *planner, g *assess.Guest, why string) (cluster.Removal, blocker.Reason) {
	l, reason := checkLeave(p, g)
	if reason.Blocks() {
		return l, reason.Below(why)
	}

	if !l.IsDead() {
		if owner := p.DroppedWithNode(g.Want.NodeName()); owner != "" && owner != g.Name && !p.Deletes(owner) {
			return l, blocker.Refused(owner + " is no longer in the Spec, but still runs as node " + g.Want.NodeName()).With(assess.RenameOrDeleteFixes(g.Name, owner)...)
		}
		return l, blocker.Skipped(why+"; that node is still active, so an old VM or another machine may be using the same name").With(
			remediation.K3sStatus.To("to see its address"), remediation.Manual("power off that machine if it runs, wait a minute").Then(remediation.Apply))
	}

	if _, reason := healthyServer(p, g); reason.Blocks() {
		return l, reason.Below(why)
	}
	return l, p.Cluster.CheckOtherLearner(g.ClusterGuest())
}

// warnOfTolerance warns that the cluster survives fewer failures once a voter has left.
func warnOfTolerance(p *planner, g *assess.Guest, l cluster.Removal) {
	if !l.Votes() {
		return
	}

	before := p.Cluster.Tally().Spare()
	after := l.Remaining.Spare()
	var text string
	switch {
	case l.Remaining.Voters == 1:
		text = "only one server remains, with the only copy of the cluster's data; if it fails, the cluster stops (use three servers for high availability)"
	case l.Remaining.Voters == 2:
		text = "two servers remain, and the cluster stops if either fails (use one or three servers)"
	case after < before:
		text = fmt.Sprintf("the number of servers that can fail drops to %d (currently %d)", max(after, 0), max(before, 0))
	default:
		return
	}
	p.noteOn(g.Name, g.Want.Host, blocker.Warning(text))
}

// removeGuest takes a guest out of the cluster, and keeps its VM.
func removeGuest(p *planner, g *assess.Guest) blocker.Reason {
	switch {
	case g.Want.K3s == nil || p.Spec.K3s == nil:
		return blocker.Refused("the guest is not a cluster node in the Spec")
	case g.Host.Obs == nil:
		return removeUnreachable(p, g, g.Host.UnreachableReason(p.Now))
	case g.Situation == assess.Absent:
		return removeUnreachable(p, g, "the guest has no VM")
	}

	var f blocker.Reasons
	l := checkDeparture(p, g, false, &f)
	if g.Situation != assess.Booted && g.Situation != assess.Stopped {
		f.Refuse("cannot determine whether k3s is stopped%s; a running server would join again", blocker.ReasonSuffix(g.Probe.GetBooted())).AddFixes(remediation.Stop.To("first stop the guest", g.Name))
	}
	if l.Votes() {
		f.Add(checkTokenRotation(p, g))
	}
	if reason := f.Reason(); reason.Blocks() {
		return reason
	}

	warnOfRemoval(p, g, l)
	if g.Situation == assess.Stopped {
		p.note(g, blocker.Warning("the guest is stopped, so k3s cannot be uninstalled; if k3s is installed, it will try to join at the next start").With(
			remediation.Recreate.To("to recreate it", g.Name)))
		if !l.Any() {
			return blocker.Reason{}
		}
	}
	p.add(Decision{Guest: g, Kind: Remove, Cause: Requested, Disrupts: RestartsK3s, Departure: decideDeparture(p, g, l, requested)})
	return blocker.Reason{}
}

func warnOfRemoval(p *planner, g *assess.Guest, l cluster.Removal) {
	warnOfTolerance(p, g, l)
	if g.Want.IsK3sNode() && g.SpecEntry != nil {
		p.note(g, blocker.Warning("the next apply joins the node again, because it is still in the Spec").With(
			remediation.Edit("guests."+g.Name+".k3s", "", "remove guests."+g.Name+".k3s, or set state: stopped")))
	}
}

// removeUnreachable removes a node whose host is unreachable or whose VM is gone. Its Node and etcd member must be unreachable too.
func removeUnreachable(p *planner, g *assess.Guest, why string) blocker.Reason {
	l, reason := checkLeave(p, g)
	switch {
	case reason.Blocks() || !l.Any():
		// The cluster forbids the removal, or an earlier run has already removed the node.
		return reason
	case !l.IsDead():
		return blocker.Refused(why + "; not removed, because the cluster still reports the node or its etcd member as healthy").With(waitFix("if the node has only just stopped, try again in a minute"))
	}

	server, reason := healthyServer(p, g)
	reason = cmp.Or(reason, p.Cluster.CheckOtherLearner(g.ClusterGuest()))
	if reason.Blocks() {
		return reason
	}

	warnOfRemoval(p, g, l)
	if g.Host.Obs == nil {
		p.note(g, blocker.Warning(why+"; k3s may still be running, and may try to join as a new node when the host returns"))
	}
	removal := &NodeRemoval{Removal: l, Via: server, Reason: requested}
	p.add(Decision{Guest: assess.AsRecorded(g), Kind: Remove, Cause: Requested, Departure: removal})
	return blocker.Reason{}
}

// rejoinGuest takes a guest out of the cluster, removes the cluster's state from the guest, and joins it as a new node.
func rejoinGuest(p *planner, g *assess.Guest) blocker.Reason {
	if g.Want.K3s == nil || p.Spec.K3s == nil {
		return blocker.Refused("the guest is not a cluster node in the Spec")
	}
	if needsSettingAside(p, g) {
		return rejoinStray(p, g)
	}

	var f blocker.Reasons
	l := checkDeparture(p, g, g.Want.IsServer(), &f)
	switch {
	case g.Situation != assess.Booted:
		f.Refuse("the guest is unreachable%s", blocker.ReasonSuffix(g.Probe.GetBooted())).AddFixes(WakeFix("to start it", g), remediation.Recreate.To("or, to recreate it", g.Name))
	case !g.Want.IsK3sNode():
		f.Refuse("the Spec says state: stopped, so the guest is not in the cluster")
	}
	f.Add(g.Host.CheckClock())
	f.Add(checkJoin(p, g))
	f.Add(p.CheckReproducible(g, assess.SameDisk))
	if reason := f.Reason(); reason.Blocks() {
		return reason
	}

	addReinstallCheck(p, g)
	p.add(Decision{Guest: g, Kind: Remove, Cause: Requested, Disrupts: RestartsK3s,
		Rejoin: "as a new node", Departure: decideDeparture(p, g, l, requested)})
	return blocker.Reason{}
}

// addReinstallCheck checks that the Spec's k3s can be installed in a guest, before its present k3s is removed.
func addReinstallCheck(p *planner, g *assess.Guest) {
	p.add(Decision{Guest: g, Kind: Check, Cause: Requested, Reason: "that k3s " + p.Spec.K3s.Version + " can be installed again"})
}

// needsSettingAside reports whether a guest has data that the cluster cannot use, and no other fault that comes first.
func needsSettingAside(p *planner, g *assess.Guest) bool {
	booting := g.Situation == assess.StillBooting && g.Condition.Health == assess.Booting
	inReach := g.Situation == assess.Booted || g.Situation == assess.Stopped || booting
	return p.ClusterExists && inReach && p.UnusableData(g).Why != ""
}

// setAside stops the k3s of a stray, and removes it. A server keeps its data in another folder. The guest's join is a
// decision of its own. setAside returns why it does nothing.
func setAside(p *planner, g *assess.Guest, cause Cause) blocker.Reason {
	stray := p.UnusableData(g)
	if needsPerson := !stray.Proven && cause != Requested; needsPerson || stray.Overwritten {
		return blocker.Refused(stray.Text()).With(stray.Fixes(g.Name)...)
	}

	d := Decision{Guest: g, Kind: SetAside, Cause: cause, Reason: stray.Why}
	l, reason := checkSetAside(p, g)
	if reason.Blocks() {
		return reason.Below(stray.Why)
	}

	var f blocker.Reasons
	if g.Want.IsServer() {
		f.Add(g.Host.CheckClock())
	}
	f.Add(checkJoin(p, g))
	f.Add(p.CheckReproducible(g, assess.SameDisk))
	assess.CheckK3sFiles(p.State, g, &f)
	d.Starts = g.Situation == assess.Stopped
	if d.Starts {
		d.HoldsK3s = g.Want.IsServer() && (g.HasOldData() || p.Quorum.WhyDataMayBeNewer(g) != "")
		f.Add(checkDisksUsable(g))
		d.Return, reason = retainedDisks(p, g)
		f.Add(reason)
	}
	if reason := f.Reason(); reason.Blocks() {
		return reason.Below(stray.Why)
	}

	if cause != Requested && d.Return == nil {
		changeSettings(p, g) // a restart for them waits until the guest is a node of the cluster again
	}
	d.Boots = g.Situation != assess.Booted
	if !d.Boots {
		addReinstallCheck(p, g)
	}

	d.Departure = &NodeRemoval{Removal: l, Reason: stray.Why}
	if l.Any() {
		d.Departure.Via, _ = healthyServer(p, g)
	}
	p.add(d)
	return blocker.Reason{}
}

// checkSetAside returns what the cluster still has under a stray's name, and why that must stay.
func checkSetAside(p *planner, g *assess.Guest) (cluster.Removal, blocker.Reason) {
	if reason := checkStartPermitted(p, g); reason.Blocks() {
		return cluster.Removal{}, reason
	}
	if reason := p.Cluster.CheckJoin(); reason.Blocks() {
		return cluster.Removal{}, reason
	}

	var f blocker.Reasons
	l := checkDeparture(p, g, g.Want.IsServer(), &f)
	caughtUp := cluster.SelfName(g.Probe.GetK3S()) == l.Member.GetName() // a restored server can, between its boot and its halt
	if fact.IsYes(l.Member.GetHealthy()) && !caughtUp {
		f.Refuse("the cluster already has a healthy etcd member with this guest's name (%s)", cluster.MemberName(l.Member)).AddFixes(remediation.K3sMembers.To("see"))
	}
	return l, f.Reason()
}

// rejoinStray sets aside a stray that a person named, with the other servers of its cluster, and joins them.
func rejoinStray(p *planner, g *assess.Guest) blocker.Reason {
	if reason := setAside(p, g, Requested); reason.Blocks() {
		return reason
	}

	guests := []*assess.Guest{g}
	for _, s := range p.servers {
		if s.Name == g.Name || !slices.Contains(p.Cluster.Rejected, s.Name) {
			continue
		}
		if reason := setAside(p, s, Requested); reason.Blocks() {
			p.block(s, SetAside, reason)
		} else {
			guests = append(guests, s)
		}
	}

	if len(p.Cluster.Rejected) > 0 {
		p.noteFleet(blocker.Warning("the cluster of " + g.Name + " is discarded; Kubernetes objects that exist only in that cluster are lost"))
	}
	joinAll(p, guests)
	return blocker.Reason{}
}

// checkStrayVIP refuses joins while a stray keeps the virtual IP. A guest would join the wrong cluster through
// it, because a restore keeps the CA and the token.
func checkStrayVIP(p *planner) blocker.Reason {
	for _, s := range p.servers {
		if s.Probe.GetK3S().GetHoldsVip() && p.UnusableData(s).Why != "" && !p.has(s, SetAside) {
			return blocker.Skipped(s.Name + " has the virtual IP, but is not in the cluster").With(eventLogFix(s))
		}
	}
	return blocker.Reason{}
}

// recheckSetAside returns why a stray's k3s must not be stopped now, or why its remains must not leave the cluster.
func recheckSetAside(p *planner, g *assess.Guest, s *homelabv1.Step) blocker.Reason {
	l, reason := checkSetAside(p, g)
	// Only the step that removes the etcd member has its id. An earlier attempt may have removed the member already.
	if !reason.Blocks() && l.Member != nil && s.GetAction() == homelabv1.Action_ACTION_LEAVE && l.Member.GetId() != s.GetMemberId() {
		return blocker.Refused("the etcd member has changed since the plan was made")
	}
	return reason
}
