package engine

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// specChange returns how a Spec differs from the Spec that was applied last, or nil. hosts holds the last known
// state of all hosts, including those that only the last Spec names.
func specChange(sp *spec.Spec, mem fleet.Stored, hosts map[string]fleet.HostState) *homelabv1.SpecChange {
	last := mem.LastSpec
	if last == nil || last == sp || plan.SpecDigest(last) == plan.SpecDigest(sp) {
		return nil
	}
	change := &homelabv1.SpecChange{Name: sp.Name}
	if last.Name != sp.Name && last.Name != sp.Was {
		change.Replaces = last.Name
	}
	if mem.Renames(sp) {
		change.Renames = last.Name
	}
	for _, name := range last.GuestNames() {
		rec := mem.Guests[name]
		if sp.Guests[name] == nil && !sp.Renamed(name) && fleet.VMOf(hosts[rec.Host], rec).GetPower() == homelabv1.Power_POWER_RUNNING {
			change.Missing = append(change.Missing, name)
		}
	}
	return change
}

// checkNewSpec refuses a Spec with another name than the last Spec, unless its name was confirmed. It accepts
// missing guests: people remove guests by leaving them out, and hlctl asks about them.
func checkNewSpec(change *homelabv1.SpecChange, req Request) error {
	switch renames := change.GetRenames() != ""; {
	case change.GetReplaces() == "", renames && req.RenamesSpec:
		return nil
	case renames:
		return errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: this Spec is named %s, but has the guests of Spec %s\n"+
			"  for guests of its own, give them other names\n  to rename %[2]s to %[1]s instead, add this line: was: %[2]s", change.GetName(), change.GetRenames())
	case req.NewSpec == change.GetName():
		return nil
	}
	left := ""
	if missing := change.GetMissing(); len(missing) > 0 {
		left = fmt.Sprintf(" and would no longer manage %s", strings.Join(missing, ", "))
	}
	return errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: this Spec is named %s, the one applied last is named %s%s; to use this one from now on: hlctl apply --new-spec %s",
		change.GetName(), change.GetReplaces(), left, change.GetName())
}
