package goal

import (
	"testing"
	"time"
)

var noon = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

func TestNextForEveryStateAndEvent(t *testing.T) {
	events := [...]EventKind{Start, Block, Hold, Fail, Succeed, Stop, Dismiss}
	for from, after := range map[State][len(events)]State{
		Running:   {Running, Waiting, Paused, Failed, Succeeded, Cancelled, Running},
		Waiting:   {Running, Waiting, Paused, Waiting, Waiting, Cancelled, Waiting},
		Paused:    {Running, Waiting, Paused, Paused, Paused, Cancelled, Paused},
		Failed:    {Failed, Failed, Failed, Failed, Failed, Failed, Cancelled},
		Succeeded: {Succeeded, Succeeded, Succeeded, Succeeded, Succeeded, Succeeded, Succeeded},
		Cancelled: {Cancelled, Cancelled, Cancelled, Cancelled, Cancelled, Cancelled, Cancelled},
	} {
		for i, kind := range events {
			if got := Next(Goal{State: from}, Event{Kind: kind}, noon).State; got != after[i] {
				t.Errorf("%q after %s is %q, want %q", from, kind, got, after[i])
			}
		}
	}
}

func TestFailureIsKeptAndEndsTheApproval(t *testing.T) {
	g := Goal{State: Running, Confirmed: &Approval{Recreates: []string{"web"}}}
	g = Next(g, Event{Kind: Fail, Cause: "first", Run: 7}, noon)
	g = Next(g, Event{Kind: Fail, Cause: "second", Run: 8}, noon.Add(time.Hour))
	if want := (Failure{At: noon, Cause: "first", Run: 7}); *g.Failure != want {
		t.Errorf("Failure = %+v, want %+v", *g.Failure, want)
	}
	if g.Confirmed != nil {
		t.Error("it is still approved")
	}
}
