package decide

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/xslices"
)

// returnToService brings back the guests that a run has stopped, or whose k3s it has stopped.
func returnToService(p *planner, op assess.Operation) {
	if op.Owner != "" || op.Everyone && len(op.Guests) == 0 {
		returnOwedGuests(p, op)
		return
	}

	var guests []*assess.Guest
	for _, name := range op.NamedGuests() {
		switch g := p.Guest(name); {
		case g == nil || g.Host == nil:
			p.noteOn(name, "", explainUnknownGuest(p, name))
		case g.Blocked.Blocks() || g.VM == nil:
			p.block(g, Start, cmp.Or(g.Blocked, explainNoVM()))
		case hasLeftCluster(p, g):
			p.block(g, Start, blocker.Refused("the node is no longer in the cluster"))
		default:
			revertSettings(p, g, op.OldHardware[name])
			guests = append(guests, g)
		}
	}
	returnGuests(p, guests)
}

// returnOwedGuests undoes the stops and cordons of requests that have ended. It does not wait for a guest that it has not started.
func returnOwedGuests(p *planner, op assess.Operation) {
	owed := xslices.Filter(p.Guests, func(g *assess.Guest) bool {
		hasEnded := op.Everyone && p.HasDeadOwner(g) || op.Owner != "" && g.Record.Outage.Owner == op.Owner
		return hasEnded && p.OwesReturn(g)
	})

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
		default:
			down = append(down, g)
		}
	}
	returnGuests(p, down)

	for _, g := range owed {
		switch {
		case p.isBlocked(g), p.has(g, Reclaim):
		case p.endsWithJoin(g), fact.IsYes(p.Node(g).GetReady()) && !p.actsOn(g):
			uncordonLeftover(p, g, Uncordon)
		case g.Record.Cordoned && (p.Node(g) == nil || p.HasOwnCordon(g)):
			p.block(g, Uncordon, blocker.Skipped("the node stays cordoned until it is Ready"))
		}
	}
}

// revertSettings gives a VM that has not started its old hardware back. old may be nil.
func revertSettings(p *planner, g *assess.Guest, old *homelabv1.Hardware) {
	changes := change.Revert(old, g.VM.GetHardware())
	if len(changes) > 0 && g.Situation == assess.Stopped && !checkChangeable(p, g).Blocks() {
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
				startIfPossible(p, g, Interrupted, "the restart was interrupted")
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
