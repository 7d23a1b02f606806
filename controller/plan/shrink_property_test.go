package plan_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// shrinkSpec takes some guests out of the Spec, never the first server, and adds up to two new nodes.
func shrinkSpec(t *rapid.T, w *plantest.World) {
	for _, name := range w.Spec.GuestNames()[1:] {
		if rapid.Bool().Draw(t, "leaves") {
			w.Dropped[name] = w.Spec.Guests[name]
			delete(w.Spec.Guests, name)
		}
	}

	server := w.Spec.Guests[firstServer(w)]
	for i := range rapid.IntRange(0, 2).Draw(t, "new") {
		g := *server
		g.NICs = []spec.NIC{{Network: "lan"}}
		g.Name, g.VMID, g.Host = fmt.Sprint("new-", i+1), 0, rapid.SampledFrom(w.Spec.HostNames()).Draw(t, "host")
		g.K3s = &spec.K3sNode{Role: rapid.SampledFrom([]spec.Role{spec.RoleServer, spec.RoleAgent}).Draw(t, "role")}
		w.Spec.Guests[g.Name] = &g
	}
}

// leftovers returns the dropped guests that still have a VM, or a place in the cluster.
func leftovers(w *plantest.World) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(w.Dropped)), func(name string) bool {
		return (&userFleet{World: w}).vm(name) == nil && w.Nodes[name] == nil
	})
}

// One apply deletes any set of guests from a healthy fleet, and a second one does nothing.
func TestOneApplyDeletesAllDroppedGuests(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/25, func(t *rapid.T) {
		w := drawFleet(t)
		shrinkSpec(t, w)
		mixed := func(p *homelabv1.Plan) *homelabv1.Plan { return drawStepOrder(t, w, p) }

		p, ok := w.Prune(mixed, alwaysSucceed)
		if len(w.Violations) > 0 {
			t.Fatalf("violations = %q, want none:\n%s", w.Violations, render(p))
		}
		if !ok {
			t.Fatalf("a step failed, want all to succeed:\n%s", render(p))
		}
		if left := leftovers(w); len(left) > 0 {
			t.Fatalf("leftovers = %v, want none:\n%s", left, render(p))
		}

		if again, _ := w.Prune(mixed, alwaysSucceed); len(again.GetSteps()) > 0 {
			t.Fatalf("the second apply:\n%s", render(again))
		}
	})
}

// Whatever is broken and whichever step fails, deletions lose neither the quorum nor a data disk. Both are Violations of
// the model. If nothing was broken, later applies finish the deletions.
func TestDeletionsNeverLoseTheQuorumOrADataDisk(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/25, func(t *rapid.T) {
		w := drawFleet(t)
		faults := rapid.IntRange(0, 2).Draw(t, "faults")
		for range faults {
			injectFault(t, w)
		}
		shrinkSpec(t, w)

		mixed := func(p *homelabv1.Plan) *homelabv1.Plan { return drawStepOrder(t, w, p) }
		unlucky := func(s *homelabv1.Step) plantest.Outcome {
			if w.Dropped[s.GetGuest()] == nil || rapid.IntRange(0, 7).Draw(t, "luck") > 0 {
				return plantest.Succeeds
			}
			return plantest.Outcome(rapid.IntRange(0, plantest.Outcomes-1).Draw(t, "outcome"))
		}

		var story string
		for _, how := range []func(*homelabv1.Step) plantest.Outcome{unlucky, unlucky, alwaysSucceed} {
			p, _ := w.Prune(mixed, how)
			story += render(p) + "\n----\n"
			if len(w.Violations) > 0 {
				t.Fatalf("violations = %q, want none:\n%s", w.Violations, story)
			}
			w.PassTime(time.Hour)
		}

		if left := leftovers(w); faults == 0 && len(left) > 0 {
			t.Fatalf("%v are left:\n%s", left, story)
		}
	})
}
