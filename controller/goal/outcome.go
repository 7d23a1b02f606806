package goal

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// Outcome is how the last run of a goal has ended, if no person and no shutdown has stopped it.
type Outcome struct {
	Plan    *homelabv1.Plan
	Summary *homelabv1.Summary
	// Complete is true if all steps have succeeded, or were not needed. Otherwise Cause says why the first did not.
	Complete bool
	Cause    string
	// Resumed is true if the goal has come from the store, so that nobody is there to run the command again.
	Resumed bool
}

// JudgeOutcome returns what the outcome of its last run means for a goal. A guest that is only skipped fails no goal.
func (g *Goal) JudgeOutcome(o Outcome) Event {
	blockers := Blockers(o.Plan)
	skipped := o.Summary.GetSkipped() > 0 && o.Summary.GetRefused() == 0
	if g.IsMaintenance() {
		skipped = skipped && len(blockers) > 0
	} else { // a host that is off only causes its guests to be skipped
		blockers = slices.DeleteFunc(blockers, func(n *homelabv1.Note) bool { return n.GetKind() != homelabv1.NoteKind_NOTE_KIND_REFUSED })
	}

	switch {
	case o.Summary.GetFailed() > 0:
		return Event{Kind: Fail, Cause: o.Cause}
	case o.Resumed && skipped: // after a power cut, hosts come back one by one
		return Event{Kind: Block}
	case g.Operation.InWindow(): // the next window does the rest
		return Event{Kind: Succeed}
	case len(blockers) > 0:
		return Event{Kind: Fail, Cause: human.Join(": ", blockers[0].GetHost(), blockers[0].GetText())}
	case !o.Complete:
		return Event{Kind: Fail, Cause: o.Cause}
	}
	return Event{Kind: Succeed}
}
