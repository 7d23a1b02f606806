package plan_test

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// planSummary holds the totals of a plan, for output and for exit codes.
type planSummary struct {
	Steps     int
	Recreate  int // guests to be destroyed and recreated
	Delete    int // guests to be destroyed permanently
	Create    int // guests to be created
	Start     int // existing guests to be started
	Join      int // existing guests that create or join the cluster
	Guests    int // guests with at least one step
	Unchanged int // guests that need nothing
	Skipped   int // notes of something unreachable, unknown or busy
	Refused   int // notes of something that a person must change
	Warnings  int
}

// summarizePlan returns the totals of a plan. A guest is counted once, by its earliest action.
func summarizePlan(p *homelabv1.Plan) planSummary {
	c := planSummary{Steps: len(p.GetSteps())}
	counted := map[string]bool{}
	creates := map[string]bool{}
	for _, s := range p.GetSteps() {
		creates[s.GetGuest()] = creates[s.GetGuest()] || s.GetAction() == homelabv1.Action_ACTION_CREATE
	}

	for _, s := range p.GetSteps() { // in the order of actions
		if s.GetGuest() == "" || counted[s.GetGuest()] {
			continue
		}
		switch s.GetAction() {
		case homelabv1.Action_ACTION_DESTROY:
			if creates[s.GetGuest()] {
				c.Recreate++
			} else {
				c.Delete++
			}
		case homelabv1.Action_ACTION_CREATE:
			c.Create++
		case homelabv1.Action_ACTION_START:
			c.Start++
		case homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_JOIN:
			c.Join++
		case homelabv1.Action_ACTION_FETCH, homelabv1.Action_ACTION_VERIFY, homelabv1.Action_ACTION_RESET, homelabv1.Action_ACTION_RESUME,
			homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_ADOPT, homelabv1.Action_ACTION_SOAK:
		default:
			continue // a later step is more specific
		}
		counted[s.GetGuest()] = true
	}

	guests := map[string]bool{}
	for _, s := range p.GetSteps() {
		if s.GetGuest() != "" {
			guests[s.GetGuest()] = true
		}
	}
	c.Guests = len(guests)

	for _, n := range p.GetNotes() {
		switch n.GetKind() {
		case homelabv1.NoteKind_NOTE_KIND_UNCHANGED:
			c.Unchanged++
		case homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_BUSY, homelabv1.NoteKind_NOTE_KIND_WAITING:
			c.Skipped++
		case homelabv1.NoteKind_NOTE_KIND_REFUSED:
			c.Refused++
		case homelabv1.NoteKind_NOTE_KIND_WARNING:
			c.Warnings++
		}
	}
	return c
}

// isPartial reports whether necessary work was skipped, which leads to exit code 3.
func (c planSummary) isPartial() bool { return c.Skipped+c.Refused > 0 }
