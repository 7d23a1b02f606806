package cluster

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

func TestCheckTimeoutAdaptsToGuest(t *testing.T) {
	var l cachedGuest
	if l.checkTimeout() != checkTimeout {
		t.Errorf("at first %s", l.checkTimeout())
	}
	l.recordDuration(checkTimeout) // the check timed out
	if l.checkTimeout() != 3*checkTimeout {
		t.Errorf("after a check that was cut off %s", l.checkTimeout())
	}
	l.recordDuration(3 * checkTimeout)
	if l.checkTimeout() != slowCheckTimeout {
		t.Errorf("at most %s", l.checkTimeout())
	}
	l.recordDuration(time.Second)
	if l.checkTimeout() != slowCheckTimeout {
		t.Errorf("after one quick check %s", l.checkTimeout())
	}
	for range 20 {
		l.recordDuration(100 * time.Millisecond)
	}
	if l.checkTimeout() != checkTimeout {
		t.Errorf("after many quick checks %s", l.checkTimeout())
	}
}

func TestBusyOrSlowGuestGetsExtraBootTime(t *testing.T) {
	usual := &homelabv1.GuestWant{BootTimeout: durationpb.New(action.DefaultBootTimeout)}
	own := &homelabv1.GuestWant{BootTimeout: durationpb.New(30 * time.Second)}
	for _, tc := range []struct {
		name   string
		want   *homelabv1.GuestWant
		cpu    float64
		before time.Duration
		longer bool
	}{
		{name: "usual", want: usual, cpu: 0.3, before: time.Minute, longer: false},
		{name: "busy host", want: usual, cpu: 0.97, before: 0, longer: true},
		{name: "was slow before", want: usual, cpu: 0.3, before: 8 * time.Minute, longer: true},
		{name: "the Spec's own limit", want: own, cpu: 1, before: 8 * time.Minute, longer: false},
	} {
		got := extraBootTime(tc.want, tc.cpu, tc.before)
		if got > 0 != tc.longer {
			t.Errorf("%s: extra time = %v, want some: %v", tc.name, got, tc.longer)
		}
		// Otherwise the step's deadline would cancel the wait without an explanation.
		if most := action.StepTimeout(&agentv1.RunRequest{Step: &homelabv1.Step{Action: homelabv1.Action_ACTION_BOOT}, Want: tc.want}); action.BootTimeout(tc.want)+got >= most {
			t.Errorf("%s: %s, and the step may take %s", tc.name, got, most)
		}
	}
}

func TestSlowEarlierBootExtendsBootTimeout(t *testing.T) {
	var l Inspector
	want := &homelabv1.GuestWant{Identity: &homelabv1.Identity{Uuid: "1"}}
	if got := l.ExtraBootTime(want, 0); got != 0 {
		t.Errorf("ExtraBootTime = %v, want 0", got)
	}
	l.cache.update(want.GetIdentity(), func(r *cachedGuest) { r.boot = 8 * time.Minute })
	if got := l.ExtraBootTime(want, 0); action.DefaultBootTimeout+got < 8*time.Minute {
		t.Errorf("after a boot of 8 minutes %s more than %s", got, action.DefaultBootTimeout)
	}
}
