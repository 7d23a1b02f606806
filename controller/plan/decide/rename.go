package decide

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/block"
)

// rename gives a VM the new name that the Spec has for its guest. The guest's other changes follow in the next plan.
func rename(p *planner, g *assess.Guest) {
	old := p.Guest(g.Want.Was)
	v := old.Blocked
	if !v.Blocks() {
		v = mayChange(p, old)
	}
	if !v.Blocks() && old.Host != g.Host {
		v = block.Refused(fmt.Sprintf("it cannot be renamed and moved at once: write host: %s (%s) and apply, then write host: %s", old.Host.Name, p.At("guests."+g.Name+".host"), g.Want.Host))
	}
	if v.Blocks() {
		p.block(g, Rename, v)
		return
	}
	p.skip(g)
	p.add(Decision{Guest: old, Kind: Rename, Cause: SpecChanged, Reason: "it was " + old.Name + " until now", Details: Details{NewName: g.Name}})
}
