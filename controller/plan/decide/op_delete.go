package decide

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/block"
)

// deleteGuest destroys a guest for good. Its data disks stay.
func deleteGuest(p *planner, g *assess.Guest) block.Reason {
	p.confirm(g.Name)
	if p.Spec.Guests[g.Name] != nil {
		p.note(g, block.Warning(fmt.Sprintf("it is still in the Spec that was applied last; unless you remove guests.%s from your file, the next apply creates it again", g.Name)))
	}
	if g.VM == nil {
		return forgetGuest(p, g)
	}
	l, v := mayDestroy(p, g, forDeletion, true)
	if v = cmp.Or(v, refuseOnlyCopy(p, g)); v.Blocks() {
		return v
	}
	warnOfTolerance(p, g, l)
	deleteVM(p, g, l, "you asked for its deletion")
	return block.Reason{}
}

// forgetGuest deletes the record of a guest that is known to have no VM.
func forgetGuest(p *planner, g *assess.Guest) block.Reason {
	switch {
	case g.Situation != assess.Absent && p.Spec.Guests[g.Name] == nil && len(p.Work.Intents[g.Name]) > 0: // an apply would leave it alone
		return block.Refused("its creation was interrupted; first delete what is left of it: hlctl orphans --delete")
	case g.Situation != assess.Absent:
		return block.Refused("its creation was interrupted; run hlctl apply first")
	case len(p.Fleet.Unseen) > 0:
		return block.Skipped("it may exist on a host that cannot be checked: " + block.FewReasons(p.Fleet.Unseen, 3))
	}
	p.add(Decision{Guest: assess.AsRecorded(g), Kind: Forget, Cause: Requested, Reason: "it has no VM; the controller's record of it is deleted"})
	return block.Reason{}
}
