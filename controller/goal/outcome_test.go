package goal

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// outcomeWithNote returns the outcome of a plan without steps. Its note is about a guest, or else about pve2.
func outcomeWithNote(kind homelabv1.NoteKind, guest string, resumed bool) Outcome {
	sum := &homelabv1.Summary{Skipped: 1}
	if kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
		sum = &homelabv1.Summary{Refused: 1}
	}
	p := &homelabv1.Plan{Notes: []*homelabv1.Note{{Kind: kind, Guest: guest, Host: "pve2", Text: "it is off"}}}
	return Outcome{Plan: p, Summary: sum, Complete: true, Resumed: resumed}
}

func TestGoalOutcomeOfLastRun(t *testing.T) {
	const skipped, refused = homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_REFUSED
	apply := &Goal{}
	update := &Goal{Operation: stageOn(assess.OpHostUpdate, "pve2")}
	window := &Goal{Operation: &assess.Operation{Kind: assess.OpUpdate, Maintenance: &assess.MaintenanceStage{WindowCloses: noon}}}
	failedStep := Outcome{Summary: &homelabv1.Summary{Failed: 1, Skipped: 2}, Cause: "install web", Resumed: true}
	skippedStep := Outcome{Summary: &homelabv1.Summary{Skipped: 1}, Cause: "closed"}

	for name, c := range map[string]struct {
		goal    *Goal
		outcome Outcome
		want    Event
	}{
		"all done":                            {update, Outcome{Complete: true}, Event{Kind: Succeed}},
		"a failed step":                       {apply, failedStep, Event{Kind: Fail, Cause: "install web"}},
		"a failed step in a window":           {window, failedStep, Event{Kind: Fail, Cause: "install web"}},
		"a step that never began":             {update, skippedStep, Event{Kind: Fail, Cause: "closed"}},
		"a window that closes":                {window, skippedStep, Event{Kind: Succeed}},
		"a guest that is left out":            {update, outcomeWithNote(refused, "web", false), Event{Kind: Succeed}},
		"the same after a restart":            {update, outcomeWithNote(skipped, "web", true), Event{Kind: Succeed}},
		"a host that is off at its turn":      {update, outcomeWithNote(skipped, "", false), Event{Kind: Fail, Cause: "pve2: it is off"}},
		"a host that is late after a restart": {update, outcomeWithNote(skipped, "", true), Event{Kind: Block}},
		"a refusal after a restart":           {apply, outcomeWithNote(refused, "", true), Event{Kind: Fail, Cause: "pve2: it is off"}},
		"an apply beside a host that is off":  {apply, outcomeWithNote(skipped, "", false), Event{Kind: Succeed}},
		"a restore that lacks a guest":        {apply, outcomeWithNote(skipped, "web", true), Event{Kind: Block}},
	} {
		if got := c.goal.JudgeOutcome(c.outcome); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
