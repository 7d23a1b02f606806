package oldtext

import (
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// In each pair, the first message is as an earlier release wrote it. The second has the value, and a meaningless text.
func TestOldTextsAndValuesGiveTheSameFacts(t *testing.T) {
	for _, result := range []*agentv1.StepResult{
		{Text: "Node a takes no new pods, but was not drained completely: not evicted: home/web"},
		{Text: "reworded", Learned: &agentv1.Learned{WhyPodsStayed: "not evicted: home/web"}},
	} {
		if why, stayed := WhyPodsRemain(result); !stayed || why != "not evicted: home/web" {
			t.Errorf("WhyPodsStayed(%v) = %q, %v, want the pod home/web", result, why, stayed)
		}
	}

	for _, e := range []*homelabv1.Event{{Text: "run 7 by admin@laptop: 12 steps"}, {Text: "reworded", Steps: 12}} {
		if got := PlannedSteps(e); got != 12 {
			t.Errorf("PlannedSteps(%v) = %d, want 12", e, got)
		}
	}

	const task = "qmstop by root@pam"
	for _, g := range []*controllerv1.GuestStatus{{Reason: "stopped: " + task}, {Reason: "reworded", Evidence: new(task)}} {
		if got := Evidence(g); got != task {
			t.Errorf("Evidence(%v) = %q, want %q", g, got, task)
		}
	}

	const unreachable = homelabv1.Cause_CAUSE_HOST_SILENT
	for _, n := range []*homelabv1.Note{{Text: "host silent since 13:58"}, {Text: "reworded", Cause: unreachable}} {
		if got := NoteCause(n); got != unreachable {
			t.Errorf("NoteCause(%v) = %v, want %v", n, got, unreachable)
		}
	}
}

func TestObservationsKeepTheirStoredForm(t *testing.T) {
	for stored, want := range map[string]Observation{
		"healthy":                           {Health: "healthy"},
		"booting: waiting for SSH":          {Health: "booting", Reason: "waiting for SSH"},
		"unwell (stopped): stopped: qmstop": {Health: "unwell", Signal: "stopped", Reason: "stopped: qmstop"},
		"run 7 by admin@laptop: start":      {Reason: "run 7 by admin@laptop: start"},
	} {
		if got := ParseObservation(stored); got != want {
			t.Errorf("ParseObservation(%q) = %+v, want %+v", stored, got, want)
		}
		if got := want.StoredText(); got != stored {
			t.Errorf("%+v is stored as %q, want %q", want, got, stored)
		}
	}
}
