package decide

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// The only server is recreated between an etcd snapshot and its restore. Only a person's command begins that.
// assess/onlyserver.go describes the states in between.

// isOnlyServer reports whether the guest alone has the data of its cluster, and is to stay a server.
func isOnlyServer(p *planner, g *assess.Guest) bool {
	voters := p.Quorum.Voters
	switch staysServer := g.SpecEntry != nil && g.SpecEntry.IsServer() && g.SpecEntry.IsK3sNode(); {
	case !staysServer || p.JoinsExisting():
		return false
	case p.AwaitsRestore(g):
		return true
	case !p.InCluster(g):
		return false
	case fact.IsYes(p.Cluster.Etcd):
		return p.Cluster.Voters == 1 && hasVote(p, g)
	}
	return len(voters) == 1 && voters[0].Name == g.Name
}

// checkRecreation is checkDestruction for a recreation that a person asks for, which may be that of the only server.
func checkRecreation(p *planner, g *assess.Guest, named bool) (cluster.Removal, blocker.Reason) {
	if !isOnlyServer(p, g) {
		return checkDestruction(p, g, forRecreation, named)
	}
	l, reason := checkDestruction(p, g, forRestore, true)
	if p.RecreationSnapshot(g) != nil {
		return l, reason
	}
	return l, cmp.Or(p.Cluster.CheckEtcd("recreating the only server"), g.Host.Blocked, checkSnapshotSource(p, g), checkRestoreOnNewVM(p, g), checkSafetyLimit(p, g, true), reason)
}

// startForSnapshot starts the only server, which an interrupted recreation has left stopped with its disk. The next plan
// recreates it from a new snapshot.
func startForSnapshot(p *planner, g *assess.Guest) {
	if reason := checkLaterRecreation(p, g, true); reason.Blocks() {
		p.block(g, Recreate, reason.With(remediation.Apply.To("to start the server with its old disk")))
		return
	}

	snap := p.Desired.Cluster.GetRestoration().GetSnapshot()
	age := human.Span(p.Now.Sub(snap.GetAt().AsTime()))
	fromEarlier := remediation.Restore.To("if the server does not start, restore the snapshot from "+age+" ago", snap.GetName(), "--destroy", g.Name)

	reason := cmp.Or(g.Blocked, checkStartPermitted(p, g))
	if !reason.Blocks() {
		reason = startGuest(p, g)
	}
	if reason.Blocks() {
		p.block(g, Start, reason.WithPrefix("the server must be running for a new etcd snapshot: ").With(fromEarlier))
		return
	}

	start := p.lastDecision(g, func(d *Decision) bool { return d.Kind == Start })
	if start == nil { // its data disks cannot come back
		return
	}
	start.Reason = "to take a new etcd snapshot"
	start.Rejoin = readyAgain
	if g.Record.Cordoned && !p.CordonedByOthers(g) {
		p.add(Decision{Guest: g, Kind: Uncordon, Cause: Interrupted, Via: g})
	}

	first := blocker.Info("the recreation was interrupted; the server starts first, because its disk may have newer data than the snapshot").With(fromEarlier)
	first.Cause = homelabv1.Cause_CAUSE_ANOTHER_FIRST
	p.note(g, first)
	p.note(g, warnOfOutage(p, g))
	p.requireConfirmation(g.Name)
}

// checkSnapshotSource returns why the only server cannot save the cluster's data now.
func checkSnapshotSource(p *planner, g *assess.Guest) blocker.Reason {
	reason := cmp.Or(p.Cluster.CheckJoin(), checkServerUsable(p, g))
	if !reason.Blocks() || len(reason.Fixes()) > 0 {
		return reason
	}
	fromEarlier := remediation.Snapshots.To("if the server is beyond repair, list the snapshots and choose one").Then(remediation.Restore, "SNAPSHOT", "--destroy", g.Name)
	return reason.WithPrefix("this is the only server, and it cannot take the etcd snapshot that the new VM needs: ").With(WakeFix("to try again with the current disk", g), fromEarlier)
}

// checkRestoreOnNewVM returns why a restore on the new VM would not bring the same cluster back. The restore installs k3s as
// the Spec says, without the checks of an update.
func checkRestoreOnNewVM(p *planner, g *assess.Guest) blocker.Reason {
	const only = "this is the only server, and "
	var f blocker.Reasons
	if g.Adopted() && g.Installation() == nil {
		f.Refuse(only + "its k3s may have settings that the Spec lacks, because it was adopted").AddFixes(addServerFix)
	}
	if changes := p.Drift(g).K3s(); len(changes) > 0 || g.Record.Updating {
		f.Refuse(only+"its pending k3s changes must be applied first: %s", cmp.Or(ChangeTexts(changes), "an update was interrupted")).AddFixes(remediation.Apply.To("to apply them"))
	}

	if name := g.Want.NodeName(); name != g.SpecEntry.NodeName() {
		f.Refuse(only+"its node name in the snapshot is %s, not %s", name, g.SpecEntry.NodeName()).AddFixes(
			p.SetKeyFix("to keep the name, ", "guests."+g.Name+".k3s.name", name).Then(remediation.Apply), addServerFix)
	}
	if g.Target != nil {
		f.Refuse(only+"its old system disk would not be retained if it were recreated on %s", g.Target.Name).AddFixes(
			p.SetKeyFix("to recreate it on its current host, ", "guests."+g.Name+".host", g.Host.Name).Then(remediation.Apply), addServerFix)
	}
	if p.VIPTaken != "" {
		f.Refuse("k3s.endpoint.vip is the address of %s", p.VIPTaken).AddFixes(p.ChangeVIPFix())
	}

	f.Add(p.Cluster.CheckOtherLearner(g.ClusterGuest()))
	for _, other := range p.guests {
		switch {
		case other.Name == g.Name:
		case other.Want.IsServer() && p.has(other, Recreate):
			f.Unknown(only+"%s becomes a server in this plan", other.Name).AddFixes(waitFix("try again afterwards"))
		case other.HasClusterData():
			f.Unknown(only+"%s may still have cluster data", other.Name).AddFixes(remediation.Apply.To("to repair that guest first"))
		}
	}
	return f.Reason()
}

// addServerFix is the fix that lets a server leave its cluster and join again.
var addServerFix = remediation.Edit("guests", "", "add another server first").Then(remediation.Plan)

// onlyServerFix returns the fix for the only server, which cannot leave its cluster.
func onlyServerFix(p *planner, g *assess.Guest) remediation.Fix {
	switch op := p.Desired.Operation; {
	case op.Deletes(), p.Deletes(g.Name):
		return remediation.Destroy.To("to destroy all guests")
	case op.Is(assess.OpRejoin):
		return WakeFix("to restart the server with its data", g)
	case op == nil && g.Target == nil && isOnlyServer(p, g):
		return remediation.Recreate.To("to recreate it from an etcd snapshot (Kubernetes is down meanwhile)", g.Name)
	}
	return addServerFix
}

// restoreIfOnlyServer completes the recreation of the only server: a snapshot before it, and a restore in place of its
// join. It does nothing for another guest.
func restoreIfOnlyServer(p *planner, d *Decision) {
	g := d.Guest
	next := d.Outcome()
	if !isOnlyServer(p, g) {
		return
	}

	taken := p.RecreationSnapshot(g)
	d.Rejoin = ""
	d.Departure.Restores = p.ClusterExists
	d.Departure.SavesCluster = taken == nil
	restore := p.add(Decision{Guest: next, Kind: Restore, Cause: Requested, Reason: "the cluster's data from " + cmp.Or(taken.GetName(), "the new snapshot")})
	awaitWorkers(p, restore)
	if taken == nil && fact.IsYes(p.Node(g).GetReady()) && hasSchedulableNode(p, g) {
		d.Departure.DrainsItself = true
		d.Departure.IgnoresBudgets = ignoreBudgets(p, g)
	}

	if p.ClusterExists {
		p.requireConfirmation(g.Name)
	}
	reason := warnOfOutage(p, g)
	if d.Destruction.Retained != nil {
		reason = reason.With(remediation.Undo.To("to return to the old disk if the new VM fails before the restore", g.Name))
	}
	p.note(g, reason)
}

// uncordonOnlyServer lifts the cordon that the only server has set before its snapshot, in this plan or in one that was interrupted.
// The restore brings that cordon back, and so does the old disk.
func uncordonOnlyServer(p *planner) {
	if len(p.servers) != 1 {
		return
	}

	g := p.servers[0]
	before := p.Guest(g.Name)
	drains := p.lastDecision(g, (*Decision).drains) != nil
	cordoned := (drains || before.Record.Cordoned) && !p.CordonedByOthers(before)
	returns := p.has(g, Restore, Undo) && p.joins(g)
	restoredAlready := p.Desired.Operation.Is(assess.OpRecreateOutdated) && p.HasOwnCordon(before) && serverInPlace(p) != nil
	if !cordoned || p.has(g, Uncordon, FinishRestart) || (!returns && !restoredAlready) {
		return
	}

	p.add(Decision{Guest: g, Kind: Uncordon, Cause: Interrupted, Via: g})
	if !p.policy.heal {
		awaitWorkloads(p, g, Interrupted)
	}
}

// warnOfOutage says what the recreation of the only server costs.
func warnOfOutage(p *planner, g *assess.Guest) blocker.Reason {
	if snap := p.RecreationSnapshot(g); snap != nil {
		return blocker.Warning(fmt.Sprintf("the interrupted recreation resumes with etcd snapshot %s, taken %s ago\nKubernetes is down until the restore, and changes since the snapshot are lost",
			snap.GetName(), human.Span(p.Now.Sub(snap.GetAt().AsTime()))))
	}
	return blocker.Warning("this is the only server, so Kubernetes is down until the cluster is restored on the new VM\n" +
		"an etcd snapshot is taken right before the server stops; later changes in Kubernetes are lost\n" +
		"pods on other nodes keep running, but no pods are started or rescheduled")
}

// awaitWorkers waits until the workers that run have found the restored server.
func awaitWorkers(p *planner, restore *Decision) {
	for _, g := range p.guests {
		works := g.HasJoined() && g.Situation == assess.Booted && g.Condition.Health != assess.Unhealthy
		if !g.Want.IsWorker() || !g.Want.IsK3sNode() || !works || checkChangeable(p, g).Blocks() {
			continue
		}
		reason := "the worker keeps running; wait for it to connect to the new server"
		if p.has(g, Recreate) {
			reason = "as worker; later, wait for it to connect to the new server"
		}
		p.add(Decision{Guest: g, Kind: AwaitReady, Cause: Requested, Reason: reason, Needs: []*Decision{restore}})
	}
}

// recheckOnlyServer returns why the only server must not be stopped or destroyed now, although its plan restores it.
func recheckOnlyServer(p *planner, g *assess.Guest, s *homelabv1.Step) blocker.Reason {
	begun := g.Record.Recreating || g.Situation == assess.Stopped
	switch {
	case !assess.RestoreKeepsWorkers(p.Desired.Cluster) && s.GetAction() != homelabv1.Action_ACTION_DRAIN: // the snapshot follows the drain
		return blocker.Refused("no etcd snapshot is recorded for the new VM")
	case !begun && !isOnlyServer(p, g):
		return blocker.Refused("the guest is no longer the only server")
	}
	_, reason := checkDestruction(p, g, forRestore, true)
	return reason
}

// checkUndoBeforeRestore returns why the only server does not get a retained disk back, while its new VM still awaits the restore.
// With the disk that it last worked with, its cluster goes on.
func checkUndoBeforeRestore(p *planner, g *assess.Guest, back *assess.RetainedDisk) blocker.Reason {
	last := g.Generation
	if p.MissingSystemDisk(g) == nil {
		last -= int32(1 + g.Record.Failures)
	}
	if back.Owner.Generation != last {
		return blocker.Refused("this is the only server, and the retained disk is not its last working disk").With(
			remediation.Recreate.To("to retry with a new VM", g.Name), ReadDiskFix(back))
	}
	return blocker.Reason{}
}
