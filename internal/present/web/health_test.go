package web

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestPlannedStopIsNoIncident(t *testing.T) {
	now := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	for seen, want := range map[string]string{
		"unwell (stopped): stopped on purpose":          "Healthy or off on purpose 100.0 % of the last 2 h, without an incident.",
		"standby: host pve2 is drained":                 "Healthy or off on purpose 100.0 % of the last 2 h, without an incident.",
		"unwell (stopped): stopped: qmstop by root@pam": "Healthy 50.0 % of the last 2 h, with 1 incident.",
	} {
		plot := newHealthPlot([]*controllerv1.WhyEntry{
			{Time: timestamppb.New(now.Add(-2 * time.Hour)), Kind: "seen", Text: "healthy"},
			{Time: timestamppb.New(now.Add(-time.Hour)), Kind: "seen", Text: seen},
		}, now)
		if plot.Text != want {
			t.Errorf("%s: text = %q, want %q", seen, plot.Text, want)
		}
	}
}

func TestGuestStoppedOnPurposeIsNotUnhealthy(t *testing.T) {
	status := fleetOf(3, 3)
	g := status.GetGuests()[0]
	g.Health = controllerv1.Health_HEALTH_UNWELL
	g.Signal = "stopped"
	g.Power = homelabv1.Power_POWER_STOPPED
	g.StoppedOnPurpose = true
	wantTexts(t, strings.Join(facts(&report{StatusResponse: status}), ", "), "2 of 2 guests healthy, 1 off on purpose")
}
