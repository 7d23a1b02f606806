package goal

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestLaterStageNeedsApprovalForANewRisk(t *testing.T) {
	reboot := func(c *homelabv1.SafetyCheck) *homelabv1.Plan {
		return &homelabv1.Plan{Steps: []*homelabv1.Step{{Id: "reboot/pve1", Action: homelabv1.Action_ACTION_REBOOT, Safety: c}}}
	}
	safe := &homelabv1.SafetyCheck{}
	pauses := &homelabv1.SafetyCheck{Accepted: []string{"cluster-pause"}}

	for name, c := range map[string]struct {
		confirmed, now *homelabv1.SafetyCheck
		want           int
	}{
		"new risk":      {safe, pauses, 1},
		"same risk":     {pauses, pauses, 0},
		"risk is gone":  {pauses, safe, 0},
		"older release": {nil, pauses, 0},
		"repair":        {safe, &homelabv1.SafetyCheck{Accepted: pauses.GetAccepted(), Urgent: true}, 0},
	} {
		if got := UnapprovedSteps(reboot(c.now), ApprovalOf(reboot(c.confirmed))); len(got) != c.want {
			t.Errorf("%s: got %d unapproved steps, want %d", name, len(got), c.want)
		}
	}
}
