package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// refuseTakeover refuses a Spec, as it is written, that names the guests of another Spec. It accepts a rename: one that the
// key was states, or an apply of the same guests at the same addresses, which the engine has a person confirm.
func (c *Controller) refuseTakeover(ctx context.Context, sp *spec.Spec, applies bool) error {
	mem, err := c.Stored(ctx)
	if err != nil {
		return err
	}
	if mem.LastSpec, err = c.WrittenSpec(ctx); err != nil {
		return err
	}
	taken := mem.TakenNames(sp)
	for _, owner := range slices.Sorted(maps.Keys(taken)) {
		other := ""
		if owner == mem.LastSpec.Name {
			mayBeRenamed := applies && sameGuestsAndAddresses(sp, mem.LastSpec)
			if sp.Was == owner || mayBeRenamed {
				continue
			}
			other = fmt.Sprintf("\n  to rename %s to %s instead, add this line: was: %[1]s", owner, sp.Name)
		}
		line, _ := sp.Line("guests." + taken[owner][0])
		return errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: this Spec is named %s, but Spec %s has %s\n  for guests of its own, give them other names in %s:%d%s",
			sp.Name, owner, block.Few(taken[owner], 3), sp.File, line, other)
	}
	return nil
}

func sameGuestsAndAddresses(a, b *spec.Spec) bool {
	sameAddress := func(a, b spec.NIC) bool { return a.Address == b.Address }
	sameGuest := func(a, b *spec.Guest) bool { return slices.EqualFunc(a.NICs, b.NICs, sameAddress) }
	sameNetwork := func(n, m *spec.Network) bool {
		return n.Subnet == m.Subnet && slices.Equal(a.RangeOf(n.Name), b.RangeOf(m.Name))
	}
	return maps.EqualFunc(a.Guests, b.Guests, sameGuest) && maps.EqualFunc(a.Networks, b.Networks, sameNetwork)
}
