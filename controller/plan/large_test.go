//go:build !race

package plan_test

import (
	"runtime"
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/test/expect"
)

// The test counts all allocations, so the peak memory is lower. The race detector would add allocations.
func TestLargePlanAllocatesUnder300MB(t *testing.T) {
	w := plantest.NewFleet(1000, 10000, 5000)
	want := w.Desired()
	seen := w.Observed()

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p := plan.Make(want, seen, w.Now)
	runtime.ReadMemStats(&after)
	expect.Equal(t, "created guests", summarizePlan(p).Create, 5000)
	expect.Equal(t, "unchanged guests", summarizePlan(p).Unchanged, 5000)

	allocated := (after.TotalAlloc - before.TotalAlloc) >> 20
	t.Logf("%d MB allocated", allocated)
	if allocated >= 300 {
		t.Error("want less than 300 MB")
	}
}
