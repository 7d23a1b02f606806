package show

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestRoutineStepsAreShownOnlyWithVerbose(t *testing.T) {
	stop := stepFor("a", homelabv1.Action_ACTION_STOP, "always")
	stop.Restarts = true
	p := &homelabv1.Plan{Steps: []*homelabv1.Step{
		stepFor("a", homelabv1.Action_ACTION_DRAIN, "always"),
		stop,
		stepFor("a", homelabv1.Action_ACTION_START, "routine"),
		stepFor("a", homelabv1.Action_ACTION_JOIN, "routine"),
		stepFor("a", homelabv1.Action_ACTION_VERIFY, "always"),
		stepFor("b", homelabv1.Action_ACTION_START, "always"),
		stepFor("b", homelabv1.Action_ACTION_BOOT, "routine"),
		stepFor("b", homelabv1.Action_ACTION_JOIN, "always"),
	}}

	for verbose, want := range map[bool]int{false: 0, true: 3} {
		var out strings.Builder
		printerTo(&out).Verbose(verbose).ShowPlan(p, "")
		if got := out.String(); strings.Count(got, "always") != 5 || strings.Count(got, "routine") != want {
			t.Errorf("verbose = %t: want 5 main steps and %d routine steps, got:\n%s", verbose, want, got)
		}
	}
}

func TestStandingNotesTakeOneLineOnceTheSpecIsApplied(t *testing.T) {
	note := &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Guest: "a", Cause: homelabv1.Cause_CAUSE_STANDING, Text: "pending\nadvice"}
	for name, c := range map[string]struct {
		change                  *homelabv1.SpecChange
		first, verbose, advises bool
	}{
		"applied Spec": {},
		"first Spec":   {first: true, advises: true},
		"changed Spec": {change: &homelabv1.SpecChange{}, advises: true},
		"verbose":      {verbose: true, advises: true},
	} {
		p := &homelabv1.Plan{Notes: []*homelabv1.Note{note}, SpecChange: c.change}
		if !c.first {
			p.Notes = append(p.Notes, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Guest: "a"})
		}

		var out strings.Builder
		printerTo(&out).Verbose(c.verbose).ShowPlan(p, "")

		if !strings.Contains(out.String(), "pending") {
			t.Errorf("%s: plan = %q, want the note", name, out.String())
		}
		if got := strings.Contains(out.String(), "advice"); got != c.advises {
			t.Errorf("%s: the plan has the advice = %v, want %v", name, got, c.advises)
		}
	}
}

func TestPlanThatOnlyChangesSettingsNamesTheNextCommand(t *testing.T) {
	for key, want := range map[string]bool{"heal": true, "": false} {
		change := &homelabv1.SpecChange{Settings: []*homelabv1.SettingChange{{Key: key, Text: "changed"}}}
		var out strings.Builder
		printerTo(&out).ShowPlan(&homelabv1.Plan{SpecChange: change}, "hlctl apply")

		if got := strings.Contains(out.String(), "hlctl apply"); got != want {
			t.Errorf("key %q: the plan names the command = %t, want %t:\n%s", key, got, want, out.String())
		}
	}
}
