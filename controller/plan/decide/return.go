package decide

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// returnToService undoes the stops and cordons of requests that have ended. It does not wait for a guest that it has not started.
func returnToService(p *planner, op assess.Operation) {
	var owed []*assess.Guest
	for _, g := range p.Guests {
		hasEnded := op.Everyone && p.HasDeadOwner(g) || op.Owner != "" && g.Record.Outage.Owner == op.Owner
		if hasEnded || g.Record.Outage.Owner == "" {
			restoreSettings(p, g)
		}
		if hasEnded && p.OwesReturn(g) {
			owed = append(owed, g)
		}
	}

	var down []*assess.Guest
	for _, g := range owed {
		isK3sStopped := !g.Record.Outage.StoppedAt.IsZero() && g.K3sDeadAndUntried()
		switch {
		case p.HasRetiredOriginal(g):
			if reason := takeBackCopy(p, g); reason.Blocks() {
				p.block(g, Start, reason)
			}
		case g.Blocked.Blocks() || g.VM == nil:
			p.block(g, Start, cmp.Or(g.Blocked, explainNoVM()))
		case g.Situation != assess.Stopped && !isK3sStopped:
		case hasLeftCluster(p, g):
			p.block(g, Start, blocker.Refused("the node is no longer in the cluster"))
		case g.Record.Outage.MayHaveLeft && !p.Cluster.HasQuorum():
			p.block(g, Start, blocker.Skipped("it is unknown whether the node is still in the cluster"))
		default:
			down = append(down, g)
		}
	}
	returnGuests(p, down)
	returnToBackupJobs(p, down)

	for _, g := range owed {
		switch {
		case p.isBlocked(g), p.has(g, Reclaim):
		case p.endsWithJoin(g), fact.IsYes(p.Node(g).GetReady()) && !p.has(g, Start, RestartK3s):
			uncordonLeftover(p, g, Uncordon)
		case g.Record.Cordoned && (p.Node(g) == nil || p.HasOwnCordon(g)):
			p.block(g, Uncordon, blocker.Skipped("the node stays cordoned until it is Ready"))
		}
	}
}

// returnToBackupJobs lists the guests of an interrupted move in their jobs. A move takes a VM out of its job before it retires that VM.
func returnToBackupJobs(p *planner, guests []*assess.Guest) {
	for _, j := range p.BackupJobs(assess.Outlook{}) {
		isLeftOut := func(g *assess.Guest) bool {
			wasMoving := g.Record.Move.ID != "" || g.HasJustMoved()
			return wasMoving && slices.Contains(j.Guests, g) && !slices.Contains(j.Present.GetVmids(), g.VMID)
		}
		if slices.ContainsFunc(guests, isLeftOut) {
			keepBackupJob(p, j, nil)
		}
	}
}

// restoreSettings gives a VM that has not started its old hardware back, and the original of a move its start at boot. A locked VM gets
// them from a later return.
func restoreSettings(p *planner, g *assess.Guest) {
	var changes []*homelabv1.Change
	switch {
	case g.VM == nil, g.Blocked.Blocks(), p.HasRetiredOriginal(g):
	case g.Record.Move.OnbootOff && !g.VM.GetOnboot():
		changes = change.EnableOnboot(g.VM.GetHardware())
	case g.Situation == assess.Stopped && p.OwesReturn(g):
		changes = change.Revert(g.Record.SettingsToRestore(), g.VM.GetHardware())
	}

	if len(changes) > 0 && !checkChangeable(p, g).Blocks() {
		p.add(Decision{Guest: g, Kind: Change, Cause: Interrupted, Changes: changes})
	}
}

// hasLeftCluster reports whether the cluster is seen to lack the Node or the etcd member of a guest that had joined.
func hasLeftCluster(p *planner, g *assess.Guest) bool {
	lacksNode := fact.IsYes(p.Cluster.API) && p.Node(g) == nil
	lacksMember := g.Want.IsServer() && fact.IsYes(p.Cluster.Etcd) && p.EtcdMember(g) == nil
	return p.IsRemovedServerWithData(g) || (g.Record.Lifecycle().InCluster() && (lacksNode || lacksMember))
}

// returnGuests starts the guests or their k3s, as far as that is needed, and waits until they are back.
func returnGuests(p *planner, guests []*assess.Guest) {
	for _, g := range guests {
		switch {
		case g.Situation == assess.Stopped:
			if attachRetainedDisks(p, g) {
				startIfPossible(p, g, Interrupted, "the command that stopped the guest was interrupted")
			}
		case g.Situation == assess.StillBooting:
			if d := awaitBoot(p, g); d != nil {
				d.Starts = true // it counts for the quorum even before it answers
			}
		case checkStartPermitted(p, g).Blocks():
			p.block(g, Start, checkStartPermitted(p, g))
		case g.Record.Lifecycle().InCluster() && g.K3sDead() && !p.Desired.Operation.Is(assess.OpUpdate):
			wakeGuest(p, g, RestartK3s, Interrupted, "the node stays in the cluster")
		}
	}

	for _, g := range guests { // after all starts, because together they may make a quorum
		if !p.isBlocked(g) {
			awaitReady(p, g)
		}
	}
}

// findRevivals returns the decisions that bring Kubernetes back, or nil if it is up or stays down.
func findRevivals(p *planner) (revivals []*Decision) {
	if fact.IsYes(p.Cluster.API) || p.Quorum.CheckEnoughServers(p.revives).Blocks() {
		return nil
	}
	for _, s := range p.servers {
		d := p.lastDecision(s, func(d *Decision) bool { return slices.Contains([]Kind{Start, Resume, Reset, RestartK3s}, d.Kind) })
		if d != nil && rejoinReason(p, s) != "" {
			revivals = append(revivals, d)
		}
	}
	return revivals
}

// awaitRevival makes the restart of a working worker wait until this plan has brought Kubernetes back, and drains the node then.
func awaitRevival(p *planner, d *Decision) {
	g := d.Guest
	if !p.InCluster(g) || !g.Record.Lifecycle().InCluster() || g.HasClusterData() || g.IsDown() {
		return
	}
	for _, revival := range findRevivals(p) {
		revival.Rejoin = readyAgain
		d.Needs = append(d.Needs, revival)
		d.Restarting.DrainVia = revival.Guest
	}
}
