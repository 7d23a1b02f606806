package decide

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
)

// joinGuest joins a guest to the cluster, or makes its k3s use its present address.
func joinGuest(p *planner, g *assess.Guest) blocker.Reason {
	switch {
	case !g.Want.IsMember() || p.Spec.K3s == nil:
		return blocker.Refused("the Spec does not have it in the cluster")
	case !p.ClusterExists:
		return noCluster()
	case g.Situation != assess.Booted:
		return blocker.Refused("it has not booted" + blocker.Because(g.Look.GetBooted())).With(ToWake("start it with", g))
	case g.Uses.Why != "":
		follow(p, g, g.Uses.Why, nil)
	default:
		joinAll(p, []*assess.Guest{g})
	}
	return blocker.Reason{}
}
