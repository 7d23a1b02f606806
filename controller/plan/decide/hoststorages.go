package decide

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
)

// nasFirst returns the guests, those first that serve the disks of others.
func nasFirst(p *planner, guests []*assess.Guest) []*assess.Guest {
	serves := map[string]int{}
	for _, g := range guests {
		for _, nas := range p.NASOf(g) {
			serves[nas.Name] = 1
		}
	}
	return slices.SortedStableFunc(slices.Values(guests), func(a, b *assess.Guest) int { return serves[b.Name] - serves[a.Name] })
}

// followsNAS reports whether a guest starts after a NAS that this plan starts. Its storage need not be active yet.
func followsNAS(p *planner, g *assess.Guest) bool {
	op := p.Desired.Operation
	inOrder := op.Is(assess.OpUndrain) || (op.Is(assess.OpStart) && op.Everyone)
	return inOrder && slices.ContainsFunc(p.NASOf(g), p.started)
}

// storageFrom returns a storage of a guest that is served on its own host, or "".
func storageFrom(p *planner, g *assess.Guest) string {
	for _, s := range p.ServicesOf(g.Host) {
		if !s.Unknown && slices.ContainsFunc(s.Users, func(r *assess.Instance) bool { return r.Guest == g }) {
			return s.Storage
		}
	}
	return ""
}
