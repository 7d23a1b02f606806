package show

import (
	"slices"
	"strings"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/outline"
)

// Two progress texts that differ only in a duration describe the same state.
func TestProgressThatOnlyLastsLongerGetsNoNewLine(t *testing.T) {
	s := NewRunState(&homelabv1.Plan{Steps: []*homelabv1.Step{{Id: "soak/pve1/k3s-1", Guest: "k3s-1", Host: "pve1", Action: homelabv1.Action_ACTION_SOAK}}})
	for _, tc := range []struct {
		text string
		want bool
	}{
		{"well for 2s of 5m0s", true}, {"well for 1m4s of 5m0s", false}, {"well for 1.5s of 5m0s", false},
		{"its Node is not Ready", true}, {"k3s waits for a quorum: 1 of 3 voters", true}, {"k3s waits for a quorum: 2 of 3 voters", true},
	} {
		e := &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Step: "soak/pve1/k3s-1", Guest: "k3s-1", Host: "pve1", Text: tc.text}
		if got := s.RecordEvent(e, time.Now()); got != tc.want {
			t.Errorf("%s: another line: %t", tc.text, got)
		}
	}
}

func TestRunThatFailsInACheckSaysThatNothingWasChanged(t *testing.T) {
	for do, want := range map[homelabv1.Action]string{homelabv1.Action_ACTION_CHECK: "No VM was changed.", homelabv1.Action_ACTION_UPDATE: "Partial:"} {
		s := NewRunState(&homelabv1.Plan{Steps: []*homelabv1.Step{{Id: "step", Action: do, Guest: "k3s-1", Host: "pve1"}}})
		for _, kind := range []homelabv1.EventKind{homelabv1.EventKind_EVENT_KIND_STEP_STARTED, homelabv1.EventKind_EVENT_KIND_STEP_FAILED} {
			s.RecordEvent(&homelabv1.Event{Kind: kind, Step: "step", Guest: "k3s-1", Host: "pve1", Text: "no space"}, time.Now())
		}
		if got := verdictText(s, &homelabv1.Summary{Failed: 1, SomethingHealthy: true}); !strings.HasPrefix(got, want) {
			t.Errorf("verdict after a failed %s = %q, want the prefix %q", do, got, want)
		}
	}
}

func TestSuccessfulRestoreIsNotToBeRepeated(t *testing.T) {
	s := NewRunState(&homelabv1.Plan{Steps: []*homelabv1.Step{{Id: "step", Action: homelabv1.Action_ACTION_RESTORE, Guest: "k3s-1", Host: "pve1"}}})
	s.Snapshot = "first"
	s.RecordEvent(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_DONE, Step: "step", Guest: "k3s-1", Host: "pve1"}, time.Now())
	if got, want := verdictText(s, &homelabv1.Summary{Done: 1, Refused: 1}), "Partial: fix what is listed above, then: hlctl apply"; got != want {
		t.Errorf("verdict = %q, want %q", got, want)
	}
}

func TestErrorOfSeveralGuestsIsShownOnce(t *testing.T) {
	s := NewRunState(&homelabv1.Plan{})
	first := s.guestProgress("k3s-1", "pve1")
	same := s.guestProgress("k3s-2", "pve2")
	other := s.guestProgress("k3s-3", "pve3")
	first.failed = "check k3s-1 on pve1: no file"
	same.failed = "check k3s-2 on pve2: no file"
	other.failed = "check k3s-3 on pve3: no space"
	for g, want := range map[*Progress]*Progress{first: nil, same: first, other: nil} {
		if got := s.guestWithSameError(g); got != want {
			t.Errorf("%s failed like %v, want %v", g.Guest, got, want)
		}
	}
}

func TestGuestTimeBeginsWithItsOwnUpdate(t *testing.T) {
	s := NewRunState(&homelabv1.Plan{Steps: []*homelabv1.Step{
		{Id: "check", Action: homelabv1.Action_ACTION_CHECK, Guest: "k3s-2"}, {Id: "update", Action: homelabv1.Action_ACTION_UPDATE, Guest: "k3s-2"},
	}})
	for i, step := range []string{"check", "update"} {
		at := time.Unix(int64(100*(i+1)), 0)
		s.RecordEvent(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Step: step, Guest: "k3s-2"}, at)
		s.RecordEvent(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_DONE, Step: step, Guest: "k3s-2"}, at.Add(time.Second))
	}
	if g := s.guests["k3s-2"]; g.end.Sub(g.begun) != time.Second {
		t.Errorf("it took %s", g.end.Sub(g.begun))
	}
}

func TestKubectlIsUpdatedAfterANewAddress(t *testing.T) {
	for setting, want := range map[string]bool{"k3s.endpoint": true, "k3s.version": false} {
		p := &homelabv1.Plan{Steps: []*homelabv1.Step{{Action: homelabv1.Action_ACTION_UPDATE, Changes: []*homelabv1.Change{{Setting: setting}}}}}
		if got := KubectlAdvice(p); strings.HasSuffix(got, "hlctl kubeconfig --merge") != want {
			t.Errorf("KubectlAdvice for %s = %q, want advice to merge: %v", setting, got, want)
		}
	}
}

func TestWarningOfTheRunItselfIsReported(t *testing.T) {
	s := NewRunState(&homelabv1.Plan{Notes: []*homelabv1.Note{{Kind: homelabv1.NoteKind_NOTE_KIND_WARNING, Text: "of the plan"}}})
	s.addNote(&homelabv1.Event{Note: "warning", Text: "of the plan"})
	s.addNote(&homelabv1.Event{Note: "info", Text: "a remark"})
	s.addNote(&homelabv1.Event{Note: "warning", Guest: "k3s-1", Text: "its Node may still be cordoned"})
	s.addNote(&homelabv1.Event{Note: "warning", Guest: "k3s-2", Text: "its Node may still be cordoned"})

	got := outline.MergeNotes(s.runNotes, guestOrHost)
	if want := []string{"k3s-1 and k3s-2: its Node may still be cordoned"}; !slices.Equal(got, want) {
		t.Errorf("runNotes = %q, want %q", got, want)
	}
}
