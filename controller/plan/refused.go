package plan

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/decide"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// RefusesSpec reports whether p, the plan of want, does nothing and refuses something that the last Spec's plan would
// not refuse. Such a Spec must not become the one that heal and other commands follow.
//
// Some Specs are meant to cause refusals, and are accepted: one that changes protect or heal, that leaves an unhealthy
// guest alone, or that does less than the last Spec would do now. A Spec with a guest that is still to be adopted is
// accepted too, because the adoption needs it.
func RefusesSpec(p *homelabv1.Plan, want assess.Desired, seen assess.Observed, now time.Time) bool {
	refused := refusedGuests(p)
	last := want.Last
	onlyRefuses := len(p.GetSteps()) == 0 && len(refused) > 0
	if last == nil || !onlyRefuses || !slices.Equal(last.Protect, want.Spec.Protect) || last.Heal != want.Spec.Heal {
		return false
	}

	st := assess.Of(want, seen, now)
	want.Spec = last
	want.SpecDigest = ""
	before := Make(want, seen, now)
	refusedBefore := refusedGuests(before)

	return len(before.GetSteps()) == 0 && slices.ContainsFunc(refused, func(name string) bool {
		if st.Spec.Guests[name] != nil {
			g := st.Guest(name)
			awaitsAdoption := g.Host != nil && g.VM == nil && !st.AwaitsRename(g) && st.CheckConflict(g).Blocks()
			if unwell := g.Host != nil && g.Condition.Health == assess.Unhealthy; unwell || awaitsAdoption {
				return false
			}
		}
		return !slices.Contains(refusedBefore, name)
	})
}

// refusedDigest is the digest of a plan that Refuse has emptied.
const refusedDigest = "refused"

// Refuse replaces a whole plan with the notes that say why it must not run.
func Refuse(p *homelabv1.Plan, notes ...*homelabv1.Note) {
	p.Reset()
	p.Notes = notes
	p.Digest = refusedDigest
}

// IsRefused reports whether Refuse has emptied a plan.
func IsRefused(p *homelabv1.Plan) bool { return p.GetDigest() == refusedDigest }

// CheckK3sVersion returns why a node cannot go to the Spec's version of k3s.
func CheckK3sVersion(st *assess.State) blocker.Reason { return decide.CheckK3sVersion(st) }

// PartialClaims returns the claims of which a restore takes back only a database's folder, and the server that can list their pods.
func PartialClaims(st *assess.State) (claims []string, server *assess.Guest, _ blocker.Reason) {
	return decide.PartialClaims(st)
}

// CheckMembers refuses a restore of files that leaves out claims which must go back with its targets. Otherwise it warns of the
// members that cannot go back. A plan that only finishes an interrupted restore needs no check.
func CheckMembers(p *homelabv1.Plan, st *assess.State, members []*homelabv1.ClaimUser) {
	swaps := slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_SWAP_FILES })
	if !swaps || len(members) == 0 {
		return
	}

	refusal, warnings := decide.CheckMembers(st, members)
	if refusal.Blocks() {
		Refuse(p, refusal.Note("", ""))
	}
	for _, warning := range warnings {
		p.Notes = append(p.Notes, warning.Note("", ""))
	}
}

// refusedGuests returns the guests for which a plan refuses something. The empty name stands for the cluster and the hosts.
func refusedGuests(p *homelabv1.Plan) (guests []string) {
	for _, n := range p.GetNotes() {
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED && n.GetCause() != homelabv1.Cause_CAUSE_RETENTION_STAYS {
			guests = append(guests, n.GetGuest())
		}
	}
	return guests
}
