package decide

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// stopGuest stops a guest. It only warns of what that means for the cluster.
func stopGuest(p *planner, g *assess.Guest) blocker.Reason {
	if g.Situation == assess.Stopped {
		return blocker.Reason{}
	}
	if !g.Want.Standby() && g.Stated != nil {
		p.note(g, blocker.Warning("the next apply starts it again, because the Spec says state: running").With(
			remediation.Edit("guests."+g.Name+".state", "stopped", "to keep it off, set guests."+g.Name+".state: stopped")))
	}
	p.add(Decision{Guest: g, Kind: Stop, Cause: Requested, Disrupts: StopsVM, Reason: requested})
	return blocker.Reason{}
}
