package goal

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/internal/remediation"
)

// IsCancelledBy reports whether a person's command for the same Spec is about what an unfinished goal works on. stopped are the guests
// that the goal has taken out of service.
func (g *Goal) IsCancelledBy(later *Goal, stopped []string) bool {
	op := later.Operation
	switch {
	case op.Is(assess.OpDestroy), later.DiscardsCluster(), op.Is(assess.OpStart, assess.OpStop) && op.Everyone:
		return true
	case g.DiscardsCluster(): // the cluster has changed since its end was confirmed
		return true
	case op.Is(assess.OpDrain, assess.OpUndrain) && later.Command == nil && g.Operation != nil:
		return op.Host == g.Operation.Host
	case op == nil || op.Everyone:
		return false
	}
	return slices.ContainsFunc(slices.Concat(stopped, g.Operation.NamedGuests()), op.Names)
}

// IsSupersededBy reports whether a person's request includes what a goal has left. sameSpec is false if that request had no
// stage for the goal's Spec.
func (g *Goal) IsSupersededBy(later *Goal, sameSpec bool) bool {
	op := later.Operation
	aboutAllSpecs := later.Command != nil && later.Command.Spec == ""
	switch {
	case !sameSpec && !aboutAllSpecs:
		return false
	case op.Is(assess.OpDestroy):
		return true
	case later.Command != nil:
		return g.IsMaintenance() && g.isIncludedIn(later.Command, sameSpec)
	case !g.IsMaintenance():
		endsDrain := op.Is(assess.OpUndrain) && g.Operation.Is(assess.OpDrain)
		return op == nil || endsDrain || g.Operation.Is(op.Kind)
	}

	if hosts, guests := g.remainingMachines(); len(hosts)+len(guests) > 0 {
		return false
	}
	// Only the guests of a host have to come back.
	return op == nil || op.Is(assess.OpUndrain) && op.Host == g.Operation.Host
}

// isIncludedIn reports whether a command asks for all machines that an update or a reboot has left.
func (g *Goal) isIncludedIn(c *Command, sameSpec bool) bool {
	if g.Operation.InWindow() && sameSpec { // the next window does the rest
		return c.Name == remediation.Update
	}
	if g.Command != nil && g.Command.Name != c.Name {
		return false
	}
	hosts, guests := g.remainingMachines()
	names := c.Name.To("", c.Args...).Names()
	hasHosts := slices.Contains(c.Args, "--hosts") || isSubset(hosts, names)
	hasGuests := len(names) == 0 || isSubset(guests, names)
	return hasHosts && hasGuests
}

// remainingMachines returns the machines whose update or reboot has not finished.
func (g *Goal) remainingMachines() (hosts, guests []string) {
	for _, stage := range append([]Stage{{Operation: g.Operation}}, g.Stages...) {
		op := stage.Operation
		if op.Is(assess.OpHostUpdate) {
			hosts = append(hosts, op.Host)
		}
		if op.Is(assess.OpHostUpdate, assess.OpUpdate) {
			guests = append(guests, op.NamedGuests()...)
		}
	}
	return slices.Compact(hosts), guests
}
