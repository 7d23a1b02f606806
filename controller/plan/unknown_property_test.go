package plan_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// Rule 1 where the planner has the least evidence: guests have failed, and mostly the store is lost too. drawWorld
// seldom draws both.
func TestUnknownNeverAddsAStepToARepair(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/10, func(t *rapid.T) {
		w := drawFailedFleet(t)
		w.History = assess.Of(w.Desired(), w.Observed(), w.Now).UpdatedHistories()
		known := plan.Make(w.Desired(), w.Observed(), w.Now)
		base := allowedChangingSteps(known)
		mustAddNothing := func(what string, seen assess.Observed) {
			p := plan.Make(w.Desired(), seen, w.Now)
			for id := range changingSteps(p) {
				if !base[id] {
					t.Fatalf("without knowing %s, step %s is added\n%s\n---\n%s", what, id, renderProse(known), renderProse(p))
				}
			}
		}

		for _, name := range w.Spec.GuestNames() {
			seen := w.Observed()
			if probes := seen.Hosts[w.Spec.Guests[name].Host].Probes; probes[name] != nil {
				delete(probes, name)
				mustAddNothing("look into "+name, seen)
			}
		}
		for range 6 {
			seen := w.Observed()
			mustAddNothing(makeOneUnknown(t, w, seen), seen)
		}
	})
}

// drawFailedFleet draws a fleet that was applied, and in which one or two guests failed afterwards.
func drawFailedFleet(t *rapid.T) *plantest.World {
	s := drawSpec(t)
	for _, h := range s.Hosts {
		h.Enabled = true
	}
	for _, g := range s.Guests {
		g.Memory = spec.Memory{Bytes: 1 << 30} // all fit
	}

	w := plantest.New(s)
	apply(t, w, rapid.SampledFrom([]int{0, 0, 1}).Draw(t, "luck"))
	if rapid.IntRange(0, 5).Draw(t, "store lost") > 0 {
		clear(w.Records)
		w.Cluster = nil
	}
	if rapid.Bool().Draw(t, "applied before") {
		apply(t, w, 1)
	}

	for range rapid.IntRange(1, 2).Draw(t, "failures") {
		name := rapid.SampledFrom(s.GuestNames()).Draw(t, "guest")
		how := rapid.SampledFrom([]string{"stopped", "paused", "io-error", "guest-panicked", "hung"}).Draw(t, "failure")
		for _, vm := range w.Hosts[s.Guests[name].Host].VMs {
			switch {
			case vm.Name != name:
			case how == "hung":
				vm.Unreachable = true
			case how == "stopped":
				vm.Power = homelabv1.Power_POWER_STOPPED
				vm.Active = false
				vm.Booted = false
			default:
				vm.Power = homelabv1.Power_POWER_PAUSED
				vm.QEMU = how
				vm.Active = false
			}
		}
	}

	if rapid.Bool().Draw(t, "applied after") {
		apply(t, w, 1)
	}
	return w
}
