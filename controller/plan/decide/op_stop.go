package decide

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// stopGuest stops a guest. It only warns of what that means for the cluster.
func stopGuest(p *planner, g *assess.Guest) blocker.Reason {
	if g.Situation == assess.Stopped {
		return blocker.Reason{}
	}
	warnOfStoppedVoter(p, g)
	if !g.Want.Standby() && g.Stated != nil {
		p.note(g, blocker.Warning("the next apply starts it again, because the Spec says state: running").With(
			remediation.Edit("guests."+g.Name+".state", "stopped", "to keep it off, set guests."+g.Name+".state: stopped")))
	}
	p.add(Decision{Guest: g, Kind: Stop, Cause: Requested, Disrupts: StopsVM, Reason: requested})
	return blocker.Reason{}
}

func warnOfStoppedVoter(p *planner, g *assess.Guest) {
	switch l, v := mayLeave(p, g); {
	case !p.InCluster(g):
	case v.Blocks():
		p.note(g, v.As(blocker.Warning).After("it is a voter of the cluster's etcd: "))
	case l.Votes():
		alsoStopped := slices.DeleteFunc(slices.Clone(p.servers), func(s *assess.Guest) bool { return s.Name == g.Name || !p.Desired.Operation.Names(s.Name) })
		t := p.Quorum.Without(alsoStopped).Down(l.Member)
		text := "it still counts as a voter when it is off (" + t.Afterwards() + ")"
		if !t.Holds() {
			text += ": the cluster loses its quorum and stops"
		}
		p.note(g, blocker.Warning(text).With(remediation.Remove.To("to remove it from the cluster first", g.Name)))
	}
}
