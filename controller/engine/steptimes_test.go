package engine

import (
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestSlowHostHasItsOwnTimes(t *testing.T) {
	boot := func(host string) *homelabv1.Step {
		return &homelabv1.Step{Action: homelabv1.Action_ACTION_BOOT, Host: host, Guest: "on-" + host}
	}
	var first stepTimes
	first.add(boot("pve1"), 20*time.Second)
	first.add(boot("pve2"), 30*time.Second)
	first.add(boot("slow"), 3*time.Minute)
	next := stepTimes{earlier: first.medians()}
	for host, want := range map[string]time.Duration{"slow": 3 * time.Minute, "pve1": 20 * time.Second, "new": 30 * time.Second} {
		if got := next.expectedDuration(boot(host)).AsDuration(); got != want {
			t.Errorf("%s: %s, want %s", host, got, want)
		}
	}
}
