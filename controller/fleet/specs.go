package fleet

import (
	"cmp"
	"context"
	"maps"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// Specs returns the stored Specs.
func (f *Fleet) Specs(ctx context.Context) (*specs.Set, error) {
	return f.specs.Read(ctx, f.Store.Specs, f.Log)
}

// ChooseSpec returns the Spec that a call means, by its metadata and the guests that it names. Before the first apply, the
// result has no Complete.
func (f *Fleet) ChooseSpec(ctx context.Context, guests ...string) (*specs.Spec, error) {
	set, err := f.Specs(ctx)
	if err != nil {
		return nil, err
	}
	return set.Choose(rpc.SpecOf(ctx), guests...)
}

// LastSpec returns the complete Spec that a call means, or nil before the first apply. Callers must not modify it.
func (f *Fleet) LastSpec(ctx context.Context) (*spec.Spec, error) {
	chosen, err := f.ChooseSpec(ctx)
	if err != nil {
		return nil, err
	}
	return chosen.Complete, nil
}

// retainedDisks returns the guests whose disks were last seen in VMs of their own.
func (f *Fleet) retainedDisks() map[string]specs.RetainedDisks {
	guests := map[string]specs.RetainedDisks{}
	for _, h := range f.Observer.All() {
		for _, vm := range h.Observation.GetVms() {
			m, err := mark.Parse(vm.GetMark())
			if err != nil || m.Fleet != f.Name {
				continue
			}
			if guest, ok := assess.GuestOfPlaceholder(m.Guest); ok {
				guests[guest] = specs.RetainedDisks{DataDisks: true, Until: guests[guest].Until}
			} else if kept, ok := mark.ParseRetainedDisk(m.Guest); ok && kept.Until.After(guests[kept.Guest].Until) {
				guests[kept.Guest] = specs.RetainedDisks{DataDisks: guests[kept.Guest].DataDisks, Until: kept.Until}
			}
		}
	}
	return guests
}

// otherSpecs returns the planner's input from the Specs beside sp.
func (f *Fleet) otherSpecs(ctx context.Context, scope specs.Scope, sp *spec.Spec) (all []assess.OtherSpec, err error) {
	if sp == nil {
		return nil, nil
	}

	for _, one := range scope.Others(sp) {
		if one.Complete == nil {
			continue
		}
		images, err := f.Store.Images.All(ctx, one.ID)
		if err != nil {
			return nil, err
		}
		cluster, err := f.Store.Cluster.Get(ctx, one.ID)
		if err != nil {
			return nil, err
		}
		all = append(all, assess.OtherSpec{Spec: one.Complete, Images: images, CAHash: cluster.GetCaHash(), Destroyed: one.Destroyed})
	}
	return all, nil
}

// GuestsOfOtherSpecs returns the guests that the request must leave alone. It includes those that were only found by their marks.
func (s Stored) GuestsOfOtherSpecs(sp *spec.Spec) map[string]bool {
	scope := s.Specs
	scope.Use.Guests = s.Guests
	others := scope.GuestsOfOtherSpecs(sp, s.Request.deletesUnnamed())
	maps.DeleteFunc(others, func(guest string, _ bool) bool {
		return s.Request.Delete[guest] != "" && !scope.IsOwnedByOtherSpec(guest)
	}) // a count names it
	return others
}

// deletesUnnamed reports whether the request deletes guests or disks that neither it nor the Spec names.
func (o PlanOptions) deletesUnnamed() bool { return o.Prune || o.Op.Is(assess.OpDestroy) }

// GuestsRetainedIn returns the guests whose retained disks were last seen in a VM. host may be empty for any host.
func (f *Fleet) GuestsRetainedIn(host string, vmid int32) (guests []string) {
	for name, h := range f.Observer.All() {
		for _, vm := range h.Observation.GetVms() {
			if m, err := mark.Parse(vm.GetMark()); err == nil && vm.GetVmid() == vmid && cmp.Or(host, name) == name {
				guests = append(guests, assess.GuestOf(m.Guest))
			}
		}
	}
	return guests
}
