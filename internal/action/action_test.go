package action

import (
	"slices"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestActionTableIsComplete(t *testing.T) {
	for number := range homelabv1.Action_name {
		a := homelabv1.Action(number)
		if a == homelabv1.Action_ACTION_UNSPECIFIED {
			continue
		}

		i := Of(a)
		if n := strings.Count(i.Sentence, "%s"); n != 1 {
			t.Errorf("%s: sentence %q names its subject %d times, want once", a, i.Sentence, n)
		}
		if i.Phase == "" || i.Done == "" {
			t.Errorf("%s: Phase = %q, Done = %q, want both set", a, i.Phase, i.Done)
		}
		if i.Timeout == 0 {
			t.Errorf("%s has no time limit", a)
		}
		if !slices.Contains([]string{"+", "~", "!"}, i.Mark) {
			t.Errorf("%s: Mark = %q, want +, ~ or !", a, i.Mark)
		}
		if i.Disruptive && i.Check == NoCheck {
			t.Errorf("%s is disruptive, but has no check", a)
		}
		if !slices.Contains(ByWeight, a) {
			t.Errorf("%s is missing from ByWeight", a)
		}
	}

	if len(table) != len(homelabv1.Action_name)-1 {
		t.Errorf("%d rows for %d actions", len(table), len(homelabv1.Action_name)-1)
	}
}

func TestRepeatedChangeIsNotShownAsDifference(t *testing.T) {
	for want, c := range map[string]*homelabv1.Change{
		"set dns 192.0.2.2 again (the last attempt did not finish)": {Setting: "dns", From: "192.0.2.2", To: "192.0.2.2"},
		"set search again (the last attempt did not finish)":        {Setting: "search"},
		"dns 192.0.2.1 -> 192.0.2.2":                                {Setting: "dns", From: "192.0.2.1", To: "192.0.2.2"},
	} {
		if got := ChangeText(c); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
