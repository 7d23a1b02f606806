package goal

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// outcomeWithNote returns the outcome of a plan without steps. Its note is about a guest, or else about pve2.
func outcomeWithNote(kind homelabv1.NoteKind, guest string, resumed bool) LastRun {
	sum := &homelabv1.Summary{Skipped: 1}
	if kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
		sum = &homelabv1.Summary{Refused: 1}
	}
	p := &homelabv1.Plan{Notes: []*homelabv1.Note{{Kind: kind, Guest: guest, Host: "pve2", Text: "it is off"}}}
	return LastRun{Plan: p, Summary: sum, Complete: true, Resumed: resumed}
}

func TestGoalOutcomeOfLastRun(t *testing.T) {
	const skipped, refused = homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_REFUSED
	apply := &Goal{}
	update := &Goal{Operation: stageOn(assess.OpHostUpdate, "pve2")}
	window := &Goal{Operation: &assess.Operation{Kind: assess.OpUpdate, Maintenance: &assess.MaintenanceStage{WindowCloses: noon}}}
	failedStep := LastRun{Summary: &homelabv1.Summary{Failed: 1, Skipped: 2}, Cause: "install web", Resumed: true}
	skippedStep := LastRun{Summary: &homelabv1.Summary{Skipped: 1}, Cause: "closed"}

	for name, c := range map[string]struct {
		goal    *Goal
		outcome LastRun
		want    Outcome
	}{
		"all done":                            {update, LastRun{Complete: true}, Outcome{}},
		"a failed step":                       {apply, failedStep, Outcome{Failure: "install web"}},
		"a failed step in a window":           {window, failedStep, Outcome{Failure: "install web"}},
		"a step that never began":             {update, skippedStep, Outcome{Failure: "closed"}},
		"a window that closes":                {window, skippedStep, Outcome{}},
		"a guest that is left out":            {update, outcomeWithNote(refused, "web", false), Outcome{}},
		"the same after a restart":            {update, outcomeWithNote(skipped, "web", true), Outcome{}},
		"a host that is off at its turn":      {update, outcomeWithNote(skipped, "", false), Outcome{Failure: "pve2: it is off"}},
		"a host that is late after a restart": {update, outcomeWithNote(skipped, "", true), Outcome{Obstacle: "it is off", Resumed: true}},
		"a refusal after a restart":           {apply, outcomeWithNote(refused, "", true), Outcome{Failure: "pve2: it is off"}},
		"an apply beside a host that is off":  {apply, outcomeWithNote(skipped, "", false), Outcome{}},
		"a restore that lacks a guest":        {apply, outcomeWithNote(skipped, "web", true), Outcome{Obstacle: "web: it is off", Resumed: true}},
	} {
		if got := c.goal.Judge(c.outcome); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
