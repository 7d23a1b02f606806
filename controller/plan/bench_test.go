//go:build bench

package plan_test

import (
	"os"
	"regexp"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/plantest"
)

func BenchmarkMake(b *testing.B) {
	for _, c := range []struct {
		name string
		done int
	}{{"nothing made", 0}, {"half made", 5000}, {"all made", 10000}} {
		w := plantest.NewFleet(1000, 10000, c.done)
		want := w.Desired()
		seen := w.Observed()
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				plan.Make(want, seen, w.Now)
			}
		})
	}
}

// Both planners run in turns, so a slow or busy machine slows both. Each round starts both anew, so their heaps are alike.
func TestBenchALargePlanAgainstTheBaseline(t *testing.T) {
	const rounds = 9
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	old := plantest.BuildBaseline(t, "controller/plan")
	timeNow := func() time.Duration { return loggedTime(t, self, "TestBenchALargePlan") }
	timeThen := func() time.Duration { return loggedTime(t, old, "TestALargeFleetIsPlannedInTime") }
	var ratios []float64
	for i := range rounds {
		var now, then time.Duration
		if i%2 == 0 {
			now, then = timeNow(), timeThen()
		} else {
			then, now = timeThen(), timeNow()
		}
		t.Logf("%v, and %v at %s", now.Round(time.Millisecond), then.Round(time.Millisecond), plantest.Baseline)
		ratios = append(ratios, float64(now)/float64(then))
	}
	slices.Sort(ratios)
	median := ratios[rounds/2]
	t.Logf("plan of 1,000 hosts with 10,000 guests, %d times: median %.2f times the CPU time of %s (bound %.1f), %.2f to %.2f",
		rounds, median, plantest.Baseline, plantest.MaxRatio, ratios[0], ratios[rounds-1])
	if median > plantest.MaxRatio {
		t.Error("slower than the bound")
	}
}

// It measures as the baseline's test does: the least CPU time of three plans, with half of the guests new.
func TestBenchALargePlan(t *testing.T) {
	w := plantest.NewFleet(1000, 10000, 5000)
	want := w.Desired()
	seen := w.Observed()
	best := time.Hour
	for range 3 {
		runtime.GC()
		start := plantest.ProcessorTime(t)
		p := plan.Make(want, seen, w.Now)
		best = min(best, plantest.ProcessorTime(t)-start)
		if n := summarise(p); n.Create != 5000 || n.Unchanged != 5000 {
			t.Fatalf("%+v", n)
		}
	}
	t.Logf("%v, the least of three", best)
}

// loggedTime runs one test of a test binary, and returns the time that it logs.
func loggedTime(t *testing.T, binary, test string) time.Duration {
	t.Helper()
	out := plantest.Output(t, "env", "BENCH=", binary, "-test.v", "-test.run", "^"+test+"$") // with BENCH, the baseline has a time limit
	logged := regexp.MustCompile(`bench_test\.go:\d+: (\S+), `).FindStringSubmatch(out)
	if logged == nil {
		t.Fatalf("%s logs no time:\n%s", test, out)
	}
	took, err := time.ParseDuration(logged[1])
	if err != nil {
		t.Fatal(err)
	}
	return took
}
