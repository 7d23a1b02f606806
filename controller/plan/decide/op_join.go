package decide

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/block"
)

// joinGuest joins a guest to the cluster, or makes its k3s use its present address.
func joinGuest(p *planner, g *assess.Guest) block.Reason {
	switch {
	case !g.Want.IsMember() || p.Spec.K3s == nil:
		return block.Refused("the Spec does not have it in the cluster")
	case !p.ClusterExists:
		return block.Refused("there is no cluster yet; to create one: hlctl apply")
	case g.Situation != assess.Booted:
		return block.Refused("it has not booted" + block.Because(g.Look.GetBooted()) + "\nstart it with: hlctl guests start " + g.Name)
	case g.Uses.Why != "":
		follow(p, g, g.Uses.Why, nil)
	default:
		joinAll(p, []*assess.Guest{g})
	}
	return block.Reason{}
}
