package decide

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/internal/wayout"
)

// deleteGuest destroys a guest for good. Its data disks stay.
func deleteGuest(p *planner, g *assess.Guest) block.Reason {
	if g.Lost != nil {
		if g.Stated != nil {
			return block.Refused("its VM was lost with " + g.Lost.Host).With(wayout.Edit("guests."+g.Name, "", "first take it out of the Spec").Then(wayout.Apply, "--prune"))
		}
		return deleteLost(p, g, Requested, "you asked for its deletion")
	}
	p.confirm(g.Name)
	if g.Stated != nil {
		p.note(g, block.Warning(fmt.Sprintf("it is still in the Spec that was applied last; unless you remove %s from your file, or from its count, the next apply creates it again", g.Name)))
	}
	if g.VM == nil {
		return forgetGuest(p, g)
	}
	l, v := deleteWithVM(p, g, Requested, "you asked for its deletion")
	if !v.Blocks() {
		warnOfTolerance(p, g, l)
	}
	return v
}

// deleteWithVM deletes a guest that has a VM. It returns what the cluster loses, and why it does nothing.
func deleteWithVM(p *planner, g *assess.Guest, cause Cause, reason string) (cluster.Leaving, block.Reason) {
	l, v := mayDestroy(p, g, forDeletion, true)
	v = cmp.Or(refuseLastServer(p, g), v, refuseOnlyCopy(p, g))
	if !v.Blocks() {
		deleteVM(p, g, l, cause, reason)
	}
	return l, v
}

// expelRemains removes the Node and the etcd member of a dropped guest that has no VM, or returns why not. Once its
// record is gone, nothing would.
func expelRemains(p *planner, g *assess.Guest, cause Cause, reason string) block.Reason {
	if !p.InCluster(g) || g.Stated != nil {
		return block.Reason{}
	}
	if l, v := mayLeave(p, g); !l.Any() && (!v.Blocks() || !g.Record.Joined || cause == Requested) {
		return block.Reason{}
	}
	l, v := mayRemoveStale(p, g, "its VM is gone, but it has not left the cluster")
	if !v.Blocks() {
		via, _ := healthyServer(p, g)
		p.add(Decision{Guest: assess.AsRecorded(g), Kind: Expel, Cause: cause, Details: Details{Departure: &Departure{Leaving: l, Via: via, Reason: reason + ", and its VM is gone"}}})
	}
	return v
}

// mayBeElsewhere returns why a guest without a VM is not known to have none.
func mayBeElsewhere(p *planner) block.Reason {
	if len(p.Fleet.Unseen) == 0 {
		return block.Reason{}
	}
	return block.Skipped("it may exist on a host that cannot be checked: " + block.FewReasons(p.Fleet.Unseen, 3))
}

// forgetGuest deletes the record of a guest that is known to have no VM.
func forgetGuest(p *planner, g *assess.Guest) block.Reason {
	switch {
	case g.Situation != assess.Absent && g.Stated == nil && len(p.Work.Intents[g.Name]) > 0: // an apply would leave it alone
		return block.Refused("its creation was interrupted").With(wayout.ClearOrphans.To("first delete what is left of it"))
	case g.Situation != assess.Absent:
		return block.Refused("its creation was interrupted").With(wayout.Apply.To("first finish it"))
	}
	if v := mayBeElsewhere(p); v.Blocks() {
		return v
	}
	if v := expelRemains(p, g, Requested, "you asked for its deletion"); v.Blocks() {
		return v
	}
	p.add(Decision{Guest: assess.AsRecorded(g), Kind: Forget, Cause: Requested, Reason: "it has no VM; the controller's record of it is deleted"})
	return block.Reason{}
}
