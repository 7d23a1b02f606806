package decide

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// protectGuests sets Proxmox's protection flag where the Spec has it. The flag stops every later step on the VM, so
// it waits for a plan that has none. Steps for other members may run through a server.
func protectGuests(p *planner) {
	if p.policy.omits(SpecChanged) {
		return
	}
	clusterBusy := slices.ContainsFunc(p.guests, func(g *assess.Guest) bool { return g.Want.IsMember() && p.acts(g) })
	for _, g := range p.guests {
		if !change.Protects(g.Want.Options) || !covers(p, g) {
			continue
		}
		changes := slices.DeleteFunc(p.Drift(g).Hardware(), func(c *homelabv1.Change) bool { return !change.SetsProtection(c) })
		switch {
		case len(changes) == 0 && !p.has(g, Create, Recreate):
		case p.acts(g), clusterBusy && g.Want.IsServer():
			p.note(g, block.Info("its protection flag is left for later, because it would stop the other steps\nto set it, afterwards: hlctl apply"))
		case g.Condition.Health == assess.Unwell, p.leftAlone(g) && !p.blockedAt(g, Boot).Blocks(): // some adopted VMs are never seen to boot
			p.note(g, block.Info("its protection flag is left for later, because it would stop the work that waits"))
		case mayChange(p, g).Blocks():
			p.note(g, mayChange(p, g).After(ChangeTexts(changes)+" is left for later: "))
		default:
			p.add(Decision{Guest: g, Kind: Change, Cause: SpecChanged, Details: Details{Changes: changes}})
		}
	}
}
