package goal

import (
	"cmp"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/wayout"
)

// Rest returns the command that plans what the goal has not done. It repeats no reboot, and no recreation that may have begun.
func (g *Goal) Rest(purpose string) wayout.Way {
	op := g.Operation
	switch {
	case g.IsMaintenance():
		return g.restOfMaintenance(purpose)
	case op.Is(assess.OpRecreateOutdated):
		return wayout.Renew.To(purpose, op.On()...)
	case op.Is(assess.OpRecreate) && g.Confirmed != nil && !op.Finishes:
		return wayout.Recreate.To(purpose, op.Guest)
	case op.Is(assess.OpRestore):
		return wayout.Restore.To(purpose, op.Snapshot.GetName())
	case op.Is(assess.OpForgetCluster):
		return wayout.NewCluster.To(purpose)
	case op.Is(assess.OpDrain):
		return wayout.Drain.To(purpose, op.Host)
	case op.Is(assess.OpUndrain):
		return wayout.Undrain.To(purpose, op.Host)
	}
	var flags []string
	if g.NoRestart {
		flags = append(flags, "--no-restart")
	}
	if g.Prune {
		flags = append(flags, "--prune")
	}
	return wayout.Apply.To(purpose, flags...)
}

func (g *Goal) restOfMaintenance(purpose string) wayout.Way {
	switch c := g.Command; {
	case c == nil: // a window, or the record of a release
		return wayout.Command(g.What).To(purpose)
	case c.Name != wayout.RebootHost:
		return c.Name.To(purpose, c.Args...).ForSpec(cmp.Or(c.Spec, wayout.AllSpecs))
	}
	hosts, _ := g.remainingMachines()
	if len(hosts) == 0 {
		return wayout.Undrain.To(purpose, g.Operation.Host)
	}
	return wayout.RebootHost.To(purpose, hosts...)
}

// WayOut returns how to finish a goal that has stopped: the end of the drain that it has left, if any, and then Rest.
func (g *Goal) WayOut(drained map[string]records.Drain) wayout.Way {
	rest := g.Rest("to do the rest")
	if !g.IsMaintenance() || rest.Command == wayout.Undrain {
		return rest
	}
	host := g.Operation.Host
	if _, left := drained[host]; !left {
		return rest
	}
	return wayout.Undrain.To("when "+host+" runs, to start its guests", host).FollowedBy(g.Rest("then"))
}
