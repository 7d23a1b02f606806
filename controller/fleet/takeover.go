package fleet

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/internal/spec"
)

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
	taken := map[string][]string{}
	for _, name := range sp.GuestNames() {
		for _, used := range []string{name, sp.Guests[name].Was} {
			if owner := s.specOf(used); owner != "" && owner != sp.Name {
				taken[owner] = append(taken[owner], name)
				break
			}
		}
	}
	return taken
}

// specOf returns the name of the Spec that a guest belongs to, or "" if it has neither a VM nor data disks. A guest
// that no Spec lists has left the last one.
func (s Stored) specOf(guest string) string {
	rec, recorded := s.Guests[guest]
	gone := rec.Deleted && rec.Holder.VMID == 0
	if !recorded || gone || s.LastSpec == nil {
		return ""
	}
	if s.LastSpec.Guests[guest] == nil {
		for _, name := range slices.Sorted(maps.Keys(s.inactiveSpecs)) {
			if slices.Contains(s.inactiveSpecs[name].Guests, guest) {
				return name
			}
		}
	}
	return s.LastSpec.Name
}
