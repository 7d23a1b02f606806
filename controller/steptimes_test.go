package controller

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestRunExpectsStepTimesOfPreviousRun(t *testing.T) {
	t.Parallel()
	c := newFleet(t, hostNames(4)...).startController()
	first := c.apply(t.Context(), fleettest.Spec(3), "", true)
	first.mustBeComplete(t)

	var boots []time.Duration
	for _, e := range first.events {
		if e.GetExpected() != nil {
			t.Errorf("the first run expects a time: %v", e)
		}
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_DONE && strings.HasPrefix(e.GetStep(), "boot/") {
			boots = append(boots, e.GetTook().AsDuration())
		}
	}
	slices.Sort(boots)

	events := c.apply(t.Context(), fleettest.Spec(4), "", true).events
	i := slices.IndexFunc(events, func(e *homelabv1.Event) bool { return e.GetStep() == "boot/pve4/k3s-4" })
	if i < 0 {
		t.Fatalf("events = %v, want the boot of k3s-4", events)
	}
	if events[i].GetExpected() == nil {
		t.Fatal("expected duration is missing")
	}
	if got := events[i].GetExpected().AsDuration(); got != boots[1] {
		t.Errorf("expected duration = %v, want %v", got, boots[1])
	}
}
