package action

import (
	"slices"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestEveryActionHasAWholeRow(t *testing.T) {
	for number := range homelabv1.Action_name {
		a := homelabv1.Action(number)
		if a == homelabv1.Action_ACTION_UNSPECIFIED {
			continue
		}
		if i := Of(a); strings.Count(i.Sentence, "%s") != 1 || i.Phase == "" || i.Done == "" || i.Limit == 0 || !strings.Contains("+~!", i.Mark) || i.Mark == "" || i.Disruptive && i.Check == NoCheck || !slices.Contains(ByWeight, a) {
			t.Errorf("%s: %+v", a, i)
		}
	}
	if len(table) != len(homelabv1.Action_name)-1 {
		t.Errorf("%d rows for %d actions", len(table), len(homelabv1.Action_name)-1)
	}
}

func TestAChangeThatIsRepeatedIsNotShownAsADifference(t *testing.T) {
	for want, c := range map[string]*homelabv1.Change{
		"set dns 192.0.2.2 again: the last attempt did not finish": {Setting: "dns", From: "192.0.2.2", To: "192.0.2.2"},
		"set search again: the last attempt did not finish":        {Setting: "search"},
		"dns 192.0.2.1 -> 192.0.2.2":                               {Setting: "dns", From: "192.0.2.1", To: "192.0.2.2"},
	} {
		if got := ChangeText(c); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
