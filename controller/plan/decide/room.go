package decide

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// mayFitLater reports whether a missing guest does not fit on its host now, and has a size that another guest can make room for.
func mayFitLater(g *assess.Guest) bool {
	return g.Situation == assess.Absent && g.Lacks.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED && g.Want.Memory.Percent == 0
}

// createInReleasedMemory creates the guests that fit once this plan has shrunk others on their host, and refuses the rest.
func createInReleasedMemory(p *planner, needs needs) {
	shrinks := map[*inventory.Host][]*Decision{}
	for _, g := range p.Guests {
		if d := findShrink(p, g); d != nil {
			p.capacity.ReleaseSurplus(g)
			shrinks[g.Host] = append(shrinks[g.Host], d)
		}
	}

	for _, g := range p.guests {
		if !needs[g.Name].room {
			continue
		}
		if len(shrinks[g.Host]) > 0 {
			g = p.capacity.ReserveAgain(g)
			p.replaceGuest(g)
		}

		createGuest(p, g)
		if d := p.lastDecision(g, func(d *Decision) bool { return d.Kind == Create }); d != nil {
			d.Needs = append(d.Needs, shrinks[g.Host]...)
			d.Creation.AwaitsMemory = true
		}
	}
}

// findShrink returns the decision after which a guest takes less memory of its host, or nil.
func findShrink(p *planner, g *assess.Guest) *Decision {
	if g.SurplusMemory() == 0 {
		return nil
	}

	isPending := g.VM.GetHardware().GetMemoryBytes() == g.Want.Memory.Bytes
	startsSmaller := isPending || p.lastDecision(g, setsMemory) != nil
	return p.lastDecision(g, func(d *Decision) bool {
		restarts := d.Restarting != nil && d.Restarting.VM != ""
		changesAtOnce := !g.NotStopped() && setsMemory(d)
		return (restarts && startsSmaller) || changesAtOnce || d.Kind == Recreate
	})
}

func setsMemory(d *Decision) bool {
	return setsKey(d.Changes, "memory") || (d.Offline != nil && setsKey(d.Offline.Others, "memory"))
}
