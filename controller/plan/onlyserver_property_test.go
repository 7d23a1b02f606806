package plan_test

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Wherever the recreation of a server of one or two ends, the same command or a few applies bring the cluster back. The model
// forbids a second cluster, a lost data disk, and the destruction of the only server without its snapshot.
func TestServerRecreationInSmallClusterSurvivesInterruption(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/10, func(t *rapid.T) {
		w := &userFleet{World: drawFleet(t), t: t}
		if w.countServers() > 2 {
			return
		}

		op := assess.Operation{Kind: assess.OpRecreate, Guest: firstServer(w.World)}
		left := rapid.IntRange(0, 14).Draw(t, "steps")
		end := plantest.Outcome(rapid.IntRange(1, plantest.Outcomes-1).Draw(t, "end"))
		p, _ := w.RunOperationWith(op, func(*homelabv1.Step) plantest.Outcome {
			left--
			if left == -1 {
				return end
			}
			return plantest.Succeeds
		})
		if len(p.GetSteps()) == 0 {
			t.Fatalf("it is not recreated:\n%s", render(p))
		}

		w.PassTime(10 * time.Minute)
		if rapid.Bool().Draw(t, "again") {
			w.RunOperation(op)
		}
		for range 3 {
			w.PassTime(20 * time.Minute)
			p = w.ApplyWithDestroy(firstServer(w.World))
		}

		if len(w.Violations) > 0 {
			t.Fatalf("violations = %q, want none:\n%s", w.Violations, render(p))
		}
		if ill := w.unhealthyGuests(); ill != "" {
			t.Fatalf("want a healthy fleet, got:\n%s\n%s", ill, render(p))
		}
	})
}
