package goal

import (
	"testing"
	"time"
)

var noon = time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)

func TestAfterDecidesWhetherARequestContinues(t *testing.T) {
	for name, c := range map[string]struct {
		outcome Outcome
		want    State
	}{
		"a success":                            {Outcome{}, Ended},
		"a failed step":                        {Outcome{Failure: "start web"}, Failed},
		"a crash":                              {Outcome{Crashed: true}, Open},
		"a cancellation before a crash":        {Outcome{Cancelled: true, Crashed: true}, Ended},
		"a cancellation before a failure":      {Outcome{Cancelled: true, Failure: "start web"}, Ended},
		"an expiry before a crash":             {Outcome{Expired: "the Spec has changed", Crashed: true}, Failed},
		"an obstacle while a person watches":   {Outcome{Obstacle: "pve2 is off"}, Ended},
		"an obstacle after a restart":          {Outcome{Obstacle: "pve2 is off", Resumed: true}, Open},
		"an obstacle for a stopped guest":      {Outcome{Obstacle: "pve1 is off", Owns: true}, Open},
		"an obstacle for a guest that can run": {Outcome{Obstacle: "pve2 is off", Owns: true, CanReturn: true, Resumed: true}, Failed},
	} {
		if got := After(c.outcome); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
