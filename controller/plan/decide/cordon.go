package decide

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
)

// canDrain reports whether a member's Node can be drained. That needs a running kubelet.
func canDrain(g *assess.Guest, l cluster.Leaving) bool {
	return fact.IsYes(l.Node.GetReady()) && !g.Off()
}

// drainVia returns the server that drains the Node of a guest before a restart, or nil if there is no drain.
func drainVia(p *planner, g *assess.Guest) *assess.Guest {
	if l, _ := mayLeave(p, g); !p.InCluster(g) || !canDrain(g, l) {
		return nil
	}
	server, _ := healthyServer(p, g)
	return server
}

// DrainLimitText says that a drain does not wait for pods beyond its time limit.
func DrainLimitText(g *assess.Guest) string {
	return fmt.Sprintf("after %.0fs (timeouts.drain) it goes on even if pods stay", cmp.Or(g.Want.Timeouts.Drain, action.DefaultDrain).Seconds())
}

// uncordon lifts a cordon of ours that an earlier run left, and reports whether it does.
func uncordon(p *planner, g *assess.Guest, kind Kind) bool {
	lifts := func(d *Decision) bool {
		return d.Kind == FinishRestart || (d.Restarting != nil && d.Restarting.Uncordons)
	}
	if !p.OwnCordon(g) || p.last(g, lifts) != nil {
		return false
	}
	server, _ := healthyServer(p, g)
	if server != nil {
		p.add(Decision{Guest: g, Kind: kind, Cause: Interrupted, Details: Details{Via: server}})
	}
	return server != nil
}

// uncordonNodes lifts our cordons from Nodes that are Ready, or that this plan brings back.
func uncordonNodes(p *planner) {
	for _, g := range p.guests {
		if !p.OwnCordon(g) {
			continue
		}
		l, _ := mayLeave(p, g)
		ready := fact.IsYes(l.Node.GetReady()) && !p.acts(g) && !p.leftAlone(g)
		comesBack := p.endsWithJoin(g) && !p.has(g, Recreate)
		if ready || comesBack || healsCordon(p, g) {
			uncordon(p, g, Uncordon)
		}
	}
}
