package goal

import (
	"cmp"
	"slices"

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
	var hosts []string
	for _, stage := range append([]Stage{{Operation: g.Operation}}, g.Stages...) {
		if stage.Operation.Is(assess.OpHostTurn) {
			hosts = append(hosts, stage.Operation.Host)
		}
	}
	if len(hosts) == 0 {
		return wayout.Undrain.To(purpose, g.Operation.Host)
	}
	return wayout.RebootHost.To(purpose, slices.Compact(hosts)...)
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

// IsSettledBy reports whether a failed goal needs no more attention once a person's request has succeeded. sameSpec is false if
// that request had no stage for the goal's Spec.
func (g *Goal) IsSettledBy(later *Goal, sameSpec bool) bool {
	op := later.Operation
	rest := g.Rest("")
	switch {
	case !sameSpec:
		return g.IsMaintenance() && later.Command != nil && later.Command.Spec == "" && later.What == g.What
	case op.Is(assess.OpDestroy):
		return true
	case !g.IsMaintenance():
		return op == nil || op.Is(assess.OpUndrain) && g.Operation.Is(assess.OpDrain) || g.Operation.Is(op.Kind)
	case rest.Command == wayout.Undrain: // an apply starts those guests too
		return op == nil || later.IsMaintenance() || op.Is(assess.OpUndrain) && op.Host == g.Operation.Host
	}
	return later.IsMaintenance()
}
