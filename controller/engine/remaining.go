package engine

import (
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// reportRemainingWork makes an apply partial if another apply would change something. A plan cannot always know that
// in advance: the k3s settings of a guest that it starts, for example, are unknown until the guest runs.
func (sr *stageRun) reportRemainingWork(w fleet.State) {
	if len(sr.findRemainingWork(w)) == 0 {
		return
	}
	work := sr.findRemainingWork(sr.observeResult(w)) // w is from before the cleanup of the drains
	if len(work) == 0 {
		return
	}

	sr.progress.updateSummary(func(sum *homelabv1.Summary) { sum.Skipped++ })
	text := remediation.Textf("some work needs another apply: %s\n%v", human.Abbreviate(work, 5), remediation.Apply.To("to finish"))
	note := &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: noteName(homelabv1.NoteKind_NOTE_KIND_SKIPPED)}
	sr.progress.emit(setEventText(note, text))
}

// findRemainingWork describes the steps that the request has in a state, except waits. Routine steps are named only if there are no others.
func (sr *stageRun) findRemainingWork(w fleet.State) (work []string) {
	steps := slices.DeleteFunc(sr.planner.Make(sr.req.Spec, w).GetSteps(), func(s *homelabv1.Step) bool { return action.Of(s.GetAction()).OnlyWaits })
	isRoutine := func(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Routine }
	if main := xslices.Without(steps, isRoutine); len(main) > 0 {
		steps = main
	}

	for _, s := range steps {
		work = append(work, action.Describe(s))
	}
	return work
}
