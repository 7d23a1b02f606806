package fleet

import (
	"cmp"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// ReplacedSpec returns the Spec that the fleet would stop following if sp were applied. It returns nil if sp is a
// new version of that Spec, under any name.
func (s Stored) ReplacedSpec(sp *spec.Spec) *spec.Spec {
	if s.LastSpec == nil || s.LastSpec.Name == sp.Name || s.Renames(sp) {
		return nil
	}
	return s.LastSpec
}

// GuestsOfOtherSpecs returns the guests that belong to other Specs, and so to other clusters.
func (s Stored) GuestsOfOtherSpecs(sp *spec.Spec) map[string]bool {
	others := make(map[string]bool)
	for name, aside := range s.inactiveSpecs {
		for _, guest := range aside.Guests {
			others[guest] = name != sp.Name && sp.Guests[guest] == nil
		}
	}
	if s.ReplacedSpec(sp) != nil {
		for _, guest := range s.Inactive().Guests {
			others[guest] = sp.Guests[guest] == nil
		}
	}
	return others
}

// EndpointsOfOtherSpecs returns the addresses or names that the servers of other Specs share.
func (s Stored) EndpointsOfOtherSpecs(sp *spec.Spec) (all []string) {
	for name, aside := range s.inactiveSpecs {
		if name != sp.Name {
			all = append(all, aside.Endpoint)
		}
	}
	if s.ReplacedSpec(sp) != nil {
		all = append(all, s.Inactive().Endpoint)
	}
	return all
}

// Inactive returns what the store keeps of the last Spec when it is replaced, without its cluster. The guests that have left
// its file are still its own, or the teardown of the next Spec would destroy their disks.
func (s Stored) Inactive() store.InactiveSpec {
	names := slices.Concat(s.LastSpec.GuestNames(), slices.Collect(maps.Keys(s.Guests)), slices.Collect(maps.Keys(s.keptDisks())))
	names = slices.DeleteFunc(names, func(guest string) bool { return s.specOf(guest) != s.LastSpec.Name })
	slices.Sort(names)
	return store.InactiveSpec{Guests: slices.Compact(names), Endpoint: cmp.Or(s.LastSpec.K3s, &spec.K3s{}).Endpoint}
}

// keptDisks returns the guests whose disks were last seen in VMs of their own, with true if data disks are among them. Such
// a guest may have no record.
func (f *Fleet) keptDisks() map[string]bool {
	guests := map[string]bool{}
	for _, h := range f.Observer.All() {
		for _, vm := range h.Observation.GetVms() {
			m, err := mark.Parse(vm.GetMark())
			if err != nil || m.Fleet != f.Name {
				continue
			}
			if guest, ok := assess.HeldGuest(m.Guest); ok {
				guests[guest] = true
			} else if kept, ok := mark.KeptOf(m.Guest); ok && !guests[kept.Guest] {
				guests[kept.Guest] = false
			}
		}
	}
	return guests
}

// Renames reports whether sp would continue the last Spec under another name: it says so, or it names guests of that Spec.
func (s Stored) Renames(sp *spec.Spec) bool {
	if s.LastSpec == nil || s.LastSpec.Name == sp.Name {
		return false
	}
	return sp.Was == s.LastSpec.Name || len(s.TakenNames(sp)[s.LastSpec.Name]) > 0
}

// TakenNames returns the guests of sp whose names, or earlier names, belong to a Spec with another name. They are sorted,
// and listed by that Spec.
func (s Stored) TakenNames(sp *spec.Spec) map[string][]string {
	if s.LastSpec == nil {
		return nil
	}
	taken := map[string][]string{}
	for _, name := range sp.GuestNames() {
		for _, used := range []string{name, sp.Guests[name].Was} {
			if owner := s.specOf(used); owner != sp.Name && s.inUse(used) {
				taken[owner] = append(taken[owner], name)
				break
			}
		}
	}
	return taken
}

// inUse reports whether a guest may have a VM or data disks.
func (s Stored) inUse(guest string) bool {
	rec, recorded := s.Guests[guest]
	hasVM := recorded && !rec.Deleted
	return hasVM || rec.Holder.VMID != 0 || s.keptDisks()[guest]
}

// specOf returns the name of the Spec that a guest belongs to. A guest that no Spec lists has left the last one.
func (s Stored) specOf(guest string) string {
	if s.LastSpec.Guests[guest] == nil {
		for _, name := range slices.Sorted(maps.Keys(s.inactiveSpecs)) {
			if slices.Contains(s.inactiveSpecs[name].Guests, guest) {
				return name
			}
		}
	}
	return s.LastSpec.Name
}
