package goal

import (
	"cmp"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// LastRun is how the last run of a request has ended, if no person and no shutdown has stopped it.
type LastRun struct {
	Plan    *homelabv1.Plan
	Summary *homelabv1.Summary
	// Complete is true if all steps have succeeded, or were not needed. Otherwise Cause says why the first did not.
	Complete bool
	Cause    string
	// Resumed is as in Outcome.
	Resumed bool
}

// Judge returns what its last run means for a goal. A guest that is only skipped fails no goal.
func (g *Goal) Judge(o LastRun) Outcome {
	blockers := Blockers(o.Plan)
	skipped := o.Summary.GetSkipped() > 0 && o.Summary.GetRefused() == 0
	if g.IsMaintenance() {
		skipped = skipped && len(blockers) > 0
	} else { // a host that is off only causes its guests to be skipped
		blockers = slices.DeleteFunc(blockers, func(n *homelabv1.Note) bool { return n.GetKind() != homelabv1.NoteKind_NOTE_KIND_REFUSED })
	}

	switch {
	case o.Summary.GetFailed() > 0:
		return Outcome{Failure: cmp.Or(o.Cause, "not all steps have run")}
	case o.Resumed && skipped: // after a power cut, hosts come back one by one
		return Outcome{Obstacle: cmp.Or(Obstacle(o.Plan), o.Cause), Resumed: true}
	case g.Operation.InWindow(): // the next window does the rest
		return Outcome{}
	case len(blockers) > 0:
		return Outcome{Failure: human.Join(": ", blockers[0].GetHost(), blockers[0].GetText())}
	case !o.Complete:
		return Outcome{Failure: cmp.Or(o.Cause, "not all steps have run")}
	}
	return Outcome{}
}
