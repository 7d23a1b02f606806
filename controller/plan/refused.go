package plan

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// RefusesSpec says whether p, the plan of want, does nothing and refuses something that it would not refuse with
// the last Spec. Such a Spec must not become the one that heal and other commands follow.
//
// A Spec that holds homelab back is not refused, although refusals are its purpose: one that changes protect or
// heal, that leaves an unhealthy guest alone, or that does less than the last one would do now. Nor is one with a
// guest whose VM is still to be adopted. The way out of those refusals needs the Spec.
func RefusesSpec(p *homelabv1.Plan, want Want, seen Seen, now time.Time) bool {
	refused, last := refusals(p), want.Last
	if last == nil || len(p.GetSteps()) > 0 || len(refused) == 0 || !slices.Equal(last.Protect, want.Spec.Protect) || last.Heal != want.Spec.Heal {
		return false
	}
	m := newModel(want, seen, now)
	want.Spec, want.SpecDigest = last, ""
	before := Make(want, seen, now)
	refusedBefore := refusals(before)
	return len(before.GetSteps()) == 0 && slices.ContainsFunc(refused, func(guest string) bool {
		if g := m.byName[guest]; g != nil && g.host != nil && (m.condition(g).health == Unwell || g.vm == nil && m.foreign(g).Blocks()) {
			return false
		}
		return !slices.Contains(refusedBefore, guest)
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
