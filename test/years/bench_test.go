//go:build bench

package years

import (
	"fmt"
	"testing"
	"time"
)

// Each figure is the CPU time of processes that run on one core.

func TestBenchYearsEventsPerSecond(t *testing.T) {
	const histories = 10
	for _, group := range []struct {
		name   string
		hasK3s bool
		bound  float64
	}{{"without k3s", false, 5}, {"with k3s", true, 2}} {
		var events int
		var used time.Duration
		for seed, played := uint64(1), 0; played < histories; seed++ {
			if h := drawHistory(seed); (h.start.servers > 0) == group.hasK3s {
				r := play(h, options{})
				events += r.Events
				used += r.CPU
				played++
			}
		}

		rate := float64(events) / used.Seconds()
		fmt.Printf("events a second %s: %.1f (bound %.0f)\n", group.name, rate, group.bound)
		if rate < group.bound {
			t.Errorf("the histories %s are too slow", group.name)
		}
	}
}

func reportCPU(t *testing.T, what string, used time.Duration) {
	t.Helper()
	const bound = 3 * time.Minute
	fmt.Printf("%s: %.0f s (bound %.0f s)\n", what, used.Seconds(), bound.Seconds())
	if used > bound {
		t.Errorf("%s takes too long", what)
	}
}

func TestBenchYearsIdleYear(t *testing.T) {
	r := play(history{start: start{hosts: oneHost, servers: 1, features: []feature{autoHeal, weeklyTest}, backupTime: time.Hour, quietDays: 365}}, options{})
	if r.Broken != "" {
		t.Errorf("%s\n%v", r.story(), r)
	}
	reportCPU(t, "an idle year of the quick start's cluster", r.CPU)
}

// TestBenchYearsShrinking shrinks a failure that does not depend on a fault of the product: the oracle takes the last event of a
// random history, if two earlier ones have preceded it, for a broken promise.
func TestBenchYearsShrinking(t *testing.T) {
	long := drawHistory(fixedSeeds[0])
	needed := []event{long.events[9], long.events[24], long.events[eventsPerHistory-1]}
	playAndJudge := func(h history) result {
		r := play(h, options{})
		left := needed
		for _, e := range h.events {
			if len(left) > 0 && e == left[0] {
				left = left[1:]
			}
		}

		r.Broken = ""
		r.Events = len(h.events)
		if len(left) == 0 {
			r.Broken = noCrash
		}
		return r
	}

	short, r := shrink(long, playAndJudge(long), playAndJudge)
	if len(short.events) != len(needed) {
		t.Errorf("shrink gave\n%v\nwant %v", short, needed)
	}
	reportCPU(t, "shrinking 40 events to 3", r.CPU)
}
