package records

import (
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestFailedStepRegainsItsOwnerOnlyIfTheGuestMayBeWhole(t *testing.T) {
	before := Outage{Owner: "request", StoppedAt: time.Unix(1, 0)}
	for name, tc := range map[string]struct {
		action     homelabv1.Action
		mayHaveRun bool
		want       Outage
	}{
		"a destruction that was refused":   {homelabv1.Action_ACTION_DESTROY, false, before},
		"a destruction with no result":     {homelabv1.Action_ACTION_DESTROY, true, Outage{}},
		"a move of disks that was refused": {homelabv1.Action_ACTION_DETACH, false, before},
		"a move of disks with no result":   {homelabv1.Action_ACTION_DETACH, true, Outage{Owner: "request", StoppedAt: before.StoppedAt, MayLackDisks: true}},
	} {
		var rec Guest
		for _, w := range RegainOutage(&homelabv1.Step{Action: tc.action, Guest: "photos"}, before, tc.mayHaveRun, time.Unix(2, 0)) {
			if err := w.Change(&rec); err != nil {
				t.Fatal(err)
			}
		}
		if rec.Outage != tc.want {
			t.Errorf("%s: outage = %+v, want %+v", name, rec.Outage, tc.want)
		}
	}
}
