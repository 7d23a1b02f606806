package plan

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// RefusesSpec says whether p, the plan of want, does nothing and refuses something that it would not refuse with
// the last Spec. Such a Spec must not become the one that heal and other commands follow.
//
// Two refusals are not the Spec's fault, and their way out needs it: that of a guest which is unhealthy with
// either Spec, and that of a guest whose VM is still to be adopted.
func RefusesSpec(p *homelabv1.Plan, want Want, seen Seen, now time.Time) bool {
	refused := refusals(p)
	if want.Last == nil || len(p.GetSteps()) > 0 || len(refused) == 0 {
		return false
	}
	m := newModel(want, seen, now)
	want.Spec, want.SpecDigest = want.Last, ""
	before := refusals(Make(want, seen, now))
	return slices.ContainsFunc(refused, func(guest string) bool {
		g := m.byName[guest]
		adoptable := g != nil && g.vm == nil && g.host != nil && m.foreign(g).Blocks()
		return !adoptable && !slices.Contains(before, guest)
	})
}

// refusals are the guests for which a plan refuses something. The empty name stands for the cluster and the hosts.
func refusals(p *homelabv1.Plan) (guests []string) {
	for _, n := range p.GetNotes() {
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED {
			guests = append(guests, n.GetGuest())
		}
	}
	return guests
}
