package show

import (
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// NewRecordedRunState returns the RunState for a run that is read from its record. A record has no plan, so the RunState learns the steps
// and the notes from the events.
func NewRecordedRunState() *RunState {
	s := NewRunState(nil)
	s.recorded = true
	return s
}

// addStepOrNote adds the step or the note that an event stands for.
func (s *RunState) addStepOrNote(e *homelabv1.Event) {
	id := e.GetStep()
	if id == "" && e.GetKind() == homelabv1.EventKind_EVENT_KIND_NOTE {
		kind := homelabv1.NoteKind(homelabv1.NoteKind_value["NOTE_KIND_"+strings.ToUpper(e.GetNote())])
		s.addPlanNote(&homelabv1.Note{Kind: kind, Guest: e.GetGuest(), Host: e.GetHost(), Text: e.GetText()})
		s.planNotesLeft++
		return
	}
	verb, _, _ := strings.Cut(id, "/")
	if a, known := homelabv1.Action_value["ACTION_"+strings.ToUpper(verb)]; known && s.steps[id] == nil {
		s.steps[id] = &homelabv1.Step{Id: id, Action: homelabv1.Action(a), Guest: e.GetGuest(), Host: e.GetHost()}
	}
}

// recordedResult is resultAt without a plan. A guest's last step is unknown, so each important step has a result.
func (s *RunState) recordedResult(e *homelabv1.Event) (word string, took time.Duration) {
	a := s.steps[e.GetStep()].GetAction()
	important := !action.Of(a).Minor || a == homelabv1.Action_ACTION_SOAK || a == homelabv1.Action_ACTION_REMOVE_KERNELS
	if e.GetKind() != homelabv1.EventKind_EVENT_KIND_STEP_DONE || e.GetGuest() == "" || !important {
		return "", 0
	}
	return action.Of(a).Done, e.GetTook().AsDuration()
}
