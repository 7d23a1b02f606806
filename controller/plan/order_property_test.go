package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// drawStepOrder checks the order that a plan demands, and returns the plan in a random one of the orders
// in which a controller may run it.
func drawStepOrder(t *rapid.T, w *plantest.World, p *homelabv1.Plan) *homelabv1.Plan {
	checkOrder(t, w, p)
	mixed := proto.CloneOf(p)
	left := slices.Clone(p.GetSteps())
	done := map[string]bool{}
	for mixed.Steps = nil; len(left) > 0; {
		var ready []int
		for i, s := range left {
			if !slices.ContainsFunc(s.GetAfter(), func(id string) bool { return !done[id] }) {
				ready = append(ready, i)
			}
		}
		i := rapid.SampledFrom(ready).Draw(t, "next")
		mixed.Steps = append(mixed.Steps, left[i])
		done[left[i].GetId()] = true
		left = slices.Delete(left, i, i+1)
	}
	return mixed
}

// interrupts reports whether a guest may be unavailable from this step on.
func interrupts(s *homelabv1.Step) bool {
	return action.Of(s.GetAction()).Disruptive && !action.LiveOnly(s.GetChanges()) || s.GetAction() == homelabv1.Action_ACTION_MIGRATE
}

// checkOrder demands that the steps of a guest are totally ordered, and that a voter is back before the
// next one is interrupted, unless they go down with their host or with all guests.
func checkOrder(t *rapid.T, w *plantest.World, p *homelabv1.Plan) {
	checkNoCycle(t, p)
	waitsFor := map[string]map[string]bool{}
	last := map[string]string{}
	away := map[string]string{}
	back := map[string]string{}
	soaks := map[string]int{} // a soak ends an outage, and the guest may have another one later
	checkHostsOfMoves(t, p)

	for _, s := range p.GetSteps() {
		id := s.GetId()
		guest := s.GetGuest()
		if waitsFor[id] != nil {
			t.Fatalf("step %s is there twice:\n%s", id, render(p))
		}
		waitsFor[id] = map[string]bool{}
		for _, earlier := range s.GetAfter() {
			waitsFor[id][earlier] = true
			for before := range waitsFor[earlier] {
				waitsFor[id][before] = true
			}
		}

		if guest == "" || action.Of(s.GetAction()).Subject == action.OldDisk && s.GetKept() != nil {
			continue
		}
		if _, isTemplate := mark.TemplateOf(guest); isTemplate { // each host has its own under that name
			guest += " on " + s.GetHost()
		}
		if last[guest] != "" && !waitsFor[id][last[guest]] {
			t.Fatalf("%s does not wait for %s:\n%s", id, last[guest], render(p))
		}
		last[guest] = id

		stopsTogether := s.GetAction() == homelabv1.Action_ACTION_STOP && !s.GetRestarts() && (p.GetDrain() != nil || s.GetPausesCluster())
		if stopsTogether {
			continue
		}
		outage := fmt.Sprint(guest, " (outage ", soaks[guest]+1, ")")
		if interrupts(s) && away[outage] == "" && (w.Votes(guest) || s.GetMemberId() != "") {
			away[outage] = id
		}
		if interrupts(s) || action.Of(s.GetAction()).Joins {
			back[outage] = id
		}
		if s.GetAction() == homelabv1.Action_ACTION_SOAK {
			soaks[guest]++
		}
	}

	for a := range away {
		for b := range away {
			if a < b && !waitsFor[away[a]][back[b]] && !waitsFor[away[b]][back[a]] {
				t.Fatalf("the voters %s and %s may be away at once:\n%s", a, b, render(p))
			}
		}
	}
}

// checkNoCycle fails if the planner has found that its steps wait for each other.
func checkNoCycle(t *rapid.T, p *homelabv1.Plan) {
	for _, n := range p.GetNotes() {
		if strings.Contains(n.GetText(), "would wait for each other") {
			t.Fatalf("want steps without a cycle, got: %s", n.GetText())
		}
	}
}

// checkHostsOfMoves demands that a step on a VM that migrates goes to the host that has the VM by then.
func checkHostsOfMoves(t *rapid.T, p *homelabv1.Plan) {
	for i, move := range p.GetSteps() {
		if move.GetAction() != homelabv1.Action_ACTION_MIGRATE {
			continue
		}
		for j, s := range p.GetSteps() {
			host := move.GetHost()
			if j > i {
				host = move.GetTarget()
			}
			onVM := s.GetGuest() == move.GetGuest() && s.GetVmid() == move.GetVmid() && s.GetThrough() == "" && s.GetAction() != homelabv1.Action_ACTION_SNIPPET
			if onVM && s.GetHost() != host {
				t.Fatalf("%s runs while its VM is on %s:\n%s", s.GetId(), host, render(p))
			}
		}
	}
}

func setHealOnly(w *assess.Desired) { w.HealOnly = true }

// Heal does nothing that the Spec asks for, and nothing that --no-restart left for later.
func TestHealPlansNothingForAHealthyFleet(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/20, func(t *rapid.T) {
		w := drawEditableFleet(t)
		for range rapid.IntRange(1, 4).Draw(t, "changes") {
			w.edit()
		}
		if rapid.Bool().Draw(t, "--no-restart") {
			w.Apply(drawStepOrder(t, w.World, w.PlanWith(func(want *assess.Desired) { want.NoRestart = true })), alwaysSucceed)
			w.ObserveFor(time.Hour)
		}
		if p := w.PlanWith(setHealOnly); len(p.GetSteps()) > 0 && w.unhealthyGuests() == "" {
			t.Fatalf("%s\nheal plans:\n%s", strings.Join(w.story, "\n"), render(p))
		}
	})
}

// With one guest down and a Spec that asks for anything else, heal touches that guest alone, where it is.
func TestHealRepairsOnlyWhatIsUnhealthy(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/20, func(t *rapid.T) {
		w := drawEditableFleet(t)
		for range rapid.IntRange(1, 4).Draw(t, "changes") {
			w.edit()
		}
		down := rapid.SampledFrom(w.Spec.GuestNames()).Draw(t, "down")
		home := w.HostOf(w.vm(down))
		w.vm(down).ShutDown()

		p := w.PlanWith(setHealOnly)
		for _, s := range p.GetSteps() {
			touchesOther := s.GetGuest() != down && s.GetGuest() != "" && !strings.HasPrefix(s.GetReason(), "wait for the node")
			if touchesOther || changesSettings(w.World, p, s) {
				t.Fatalf("%s\nheal plans %s, want only the repair of %s:\n%s", strings.Join(w.story, "\n"), s.GetId(), down, render(p))
			}
		}

		w.Apply(drawStepOrder(t, w.World, p), alwaysSucceed)
		w.check(t, w.story)
		if w.HostOf(w.vm(down)) != home {
			t.Fatalf("%s\nheal moved %s:\n%s", strings.Join(w.story, "\n"), down, render(p))
		}
	})
}

// changesSettings reports whether a step gives a guest other settings. The mounts of a new VM, those before a join,
// and those of a VM that has never worked belong to its setup.
func changesSettings(w *plantest.World, p *homelabv1.Plan, s *homelabv1.Step) bool {
	setup := s.GetAction() == homelabv1.Action_ACTION_MOUNT && slices.ContainsFunc(p.GetSteps(), func(o *homelabv1.Step) bool {
		return o.GetGuest() == s.GetGuest() && (o.GetAction() == homelabv1.Action_ACTION_CREATE || action.Of(o.GetAction()).Joins && !strings.HasPrefix(o.GetReason(), "wait for the node"))
	})
	return len(s.GetChanges()) > 0 && !setup && (s.GetAction() != homelabv1.Action_ACTION_MOUNT || mayHaveWorked(w, w.Hosts[s.GetHost()].VMs[s.GetVmid()]))
}

// mayHaveWorked is false for a node's VM without k3s, and for any other that is on record since its creation and was never ready.
func mayHaveWorked(w *plantest.World, vm *plantest.VM) bool {
	if g := w.Spec.Guests[vm.Guest]; g.IsK3sNode() {
		return vm.Data
	}
	r := w.Records[vm.Guest]
	return !r.TrackedSinceCreation || r.UUID != vm.UUID || !r.ReadyAt.IsZero()
}
