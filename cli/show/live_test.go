package show

import (
	"strings"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestClockShowsTheExpectedTimeAndThenTheTimeout(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		elapsed, expected, limit time.Duration
		want                     string
	}{
		{elapsed: 12 * s, expected: 30 * s, limit: 300 * s, want: "0:12 / ~0:30"},
		{elapsed: 40 * s, expected: 30 * s, limit: 300 * s, want: "0:40 / max 5:00"},
		{elapsed: 12 * s, expected: 0, limit: 300 * s, want: "0:12 / max 5:00"},
		{elapsed: 0, expected: s / 5, limit: 0, want: "0:00"},
	} {
		if got := elapsedText(c.elapsed, c.expected, c.limit); got != c.want {
			t.Errorf("clockOf(%s, %s, %s) = %q, want %q", c.elapsed, c.expected, c.limit, got, c.want)
		}
	}
}

func TestLiveLineOfAStorageNamesItsHostOnce(t *testing.T) {
	allow := &homelabv1.Step{Id: "allow", Action: homelabv1.Action_ACTION_ALLOW, Host: "pve1", Storage: "local"}
	state := NewRunState(&homelabv1.Plan{Steps: []*homelabv1.Step{allow}})
	view := &liveView{state: state}

	line := view.guestLine(state.guests[state.order[0]], time.Time{}, 80)
	if got := strings.Count(line, "pve1"); got != 1 {
		t.Errorf("line %q names the host %d times, want once", line, got)
	}
}
