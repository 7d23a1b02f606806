package specs

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// takeover is the guests of a Spec whose names, or earlier names, another Spec has.
type takeover struct {
	owner  *Spec
	guests []string // sorted
}

// takenNames returns what sp takes from the Specs other than own. A name is free once nothing is left of its guest, and its
// Spec no longer lists it or has nothing left either.
func (s *Set) takenNames(sp *spec.Spec, own *Spec, use Usage) (all []takeover) {
	for _, other := range s.All {
		if other == own {
			continue
		}

		lives := s.HasResources(other, use)
		t := takeover{owner: other}
		has := func(name string) bool {
			listed := lives && other.listsGuest(name)
			return s.ownerOf(name) == other && (use.inUse(name) || listed)
		}

		for _, name := range sp.GuestNames() {
			if has(name) || has(sp.Guests[name].Was) {
				t.guests = append(t.guests, name)
			}
		}
		if len(t.guests) > 0 {
			all = append(all, t)
		}
	}
	return all
}

// CheckTakeover refuses a Spec, as it is written, that names the guests of another Spec. It accepts a rename: either the
// key "was" is set, or an apply has the same guests at the same addresses, which the engine asks the user to confirm.
func (sc Scope) CheckTakeover(sp *spec.Spec, applies bool) error {
	own := sc.Own
	isNew := sc.ByName(sp.Name) == nil && sc.ByName(sp.Was) == nil
	mayBeRenamed := applies && own.Written != nil && sameGuestsAndAddresses(sp, own.Written)
	if isNew && own.Name != "" && !mayBeRenamed {
		own = nil
	}

	taken := sc.takenNames(sp, own, sc.Use)
	if len(taken) == 0 {
		return nil
	}

	t := taken[0]
	rename := ""
	if isNew {
		rename = fmt.Sprintf("\n  to rename %s to %s instead, add this line: was: %[1]s", t.owner.Name, sp.Name)
	}
	line, _ := sp.Line("guests." + t.guests[0])
	return errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: this Spec is named %s, but Spec %s already has %s\n  to create separate guests, give them different names in %s:%d%s",
		sp.Name, t.owner.Name, blocker.JoinFirst(t.guests, 3), sp.File, line, rename)
}

func sameGuestsAndAddresses(a, b *spec.Spec) bool {
	sameAddress := func(a, b spec.NIC) bool { return a.Address == b.Address }
	sameGuest := func(a, b *spec.Guest) bool { return slices.EqualFunc(a.NICs, b.NICs, sameAddress) }
	sameNetwork := func(n, m *spec.Network) bool {
		return n.Subnet == m.Subnet && slices.Equal(a.RangeOf(n.Name), b.RangeOf(m.Name))
	}
	return maps.EqualFunc(a.Guests, b.Guests, sameGuest) && maps.EqualFunc(a.Networks, b.Networks, sameNetwork)
}
