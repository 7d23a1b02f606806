package plan_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// userFleet is a fleet on which users take random actions.
type userFleet struct {
	*plantest.World
	t *rapid.T
}

// doRandomEvent simulates one event: a user edits the Spec, deletes a guest, or stops or pauses a VM in the Proxmox UI, the
// power fails for a while, or a newer image is rolled out.
func (w *userFleet) doRandomEvent() string {
	names := w.Spec.GuestNames()
	pick := func(from []string) string { return rapid.SampledFrom(from).Draw(w.t, "guest") }
	gone := slices.Sorted(maps.Keys(w.Dropped))

	switch kind := rapid.IntRange(0, 7).Draw(w.t, "what"); {
	case kind == 0 && len(names) > 1:
		name := pick(names)
		if w.Spec.Guests[name].IsServer() && w.countServers() == 1 {
			return "nothing happens" // without a server, the cluster could not be queried
		}
		w.Dropped[name] = w.Spec.Guests[name]
		delete(w.Spec.Guests, name)
		return name + " leaves the Spec"
	case kind == 1 && len(gone) > 0:
		name := pick(gone)
		w.Spec.Guests[name] = w.Dropped[name]
		delete(w.Dropped, name)
		return name + " comes back into the Spec"
	case kind == 2 && len(gone) > 0:
		name := pick(gone)
		w.RunOperation(assess.Operation{Kind: assess.OpDelete, Guest: name})
		return name + " is deleted"
	case kind <= 4:
		if vm := w.vm(pick(names)); vm != nil && vm.Power == homelabv1.Power_POWER_RUNNING {
			vm.ShutDown()
			return vm.Guest + " is shut down"
		}
	case kind == 5:
		if vm := w.vm(pick(names)); vm != nil && vm.Power == homelabv1.Power_POWER_RUNNING {
			vm.Pause()
			return vm.Guest + " is paused"
		}
	case kind == 6:
		w.cutPower()
		return "the power failed and came back"
	case kind == 7:
		w.Spec.Images[w.Spec.ImageNames()[0]].SHA256 = rapid.StringMatching("[0-9a-f]{64}").Draw(w.t, "image")
		w.RunOperation(assess.Operation{Kind: assess.OpRecreateOutdated})
		return "there is a newer image, and outdated guests are recreated"
	}
	return "nothing happens"
}

// countServers counts the servers that the Spec names and wants to run.
func (w *userFleet) countServers() int {
	n := 0
	for _, g := range w.Spec.Guests {
		if g.IsServer() && g.IsK3sNode() {
			n++
		}
	}
	return n
}

func (w *userFleet) vm(guest string) *plantest.VM {
	for _, h := range w.Hosts {
		for _, vm := range h.VMs {
			if vm.Guest == guest {
				return vm
			}
		}
	}
	return nil
}

// cutPower cuts all power and boots the hosts in random order. The user sometimes runs apply while some hosts are still off.
func (w *userFleet) cutPower() {
	w.CutPower()
	w.advanceTime()
	hosts := rapid.Permutation(w.Spec.HostNames()).Draw(w.t, "order")
	for _, name := range hosts {
		w.PowerOn(name)
		w.advanceTime()
		if rapid.IntRange(0, 2).Draw(w.t, "apply meanwhile") == 0 {
			w.Apply(w.Plan(), alwaysSucceed)
		}
	}
}

func (w *userFleet) advanceTime() {
	w.Now = w.Now.Add(rapid.SampledFrom([]time.Duration{30 * time.Second, 3 * time.Minute, time.Hour}).Draw(w.t, "later"))
}

// unhealthyGuests describes the guests of the Spec that are not in their desired state.
func (w *userFleet) unhealthyGuests() string {
	var b strings.Builder
	for _, g := range assess.Of(w.Desired(), w.Observed(), w.Now).Guests {
		if c := g.Condition; c.Health != assess.Healthy && c.Health != assess.Standby {
			fmt.Fprintf(&b, "%s is %s: %s\n", g.Name, c.Health, c.Reason)
		}
	}
	return b.String()
}

// Whatever people do to Spec and VMs, and whenever the power fails: no guest that
// somebody stopped loses its disk unless the Spec says so, the product never costs
// the cluster its quorum (both are Violations of the model), and after a power cut
// one apply brings everything back.
func TestApplyRecoversFleetAfterPowerCut(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/5, func(t *rapid.T) {
		w := &userFleet{World: drawFleet(t), t: t}
		for _, name := range w.Spec.GuestNames() {
			g := w.Spec.Guests[name]
			if g.OnUnhealthy == spec.PolicyReport { // such a guest is not repaired automatically
				g.OnUnhealthy = spec.PolicyRestart
			}
			if g.IsK3sNode() && rapid.IntRange(0, 2).Draw(t, "volumes") == 0 {
				w.vm(name).Claims = []string{"default/db-" + name}
			}
		}
		w.ObserveFor(time.Minute)

		var story []string
		for range rapid.IntRange(0, 5).Draw(t, "events") {
			story = append(story, w.doRandomEvent())
			if rapid.Bool().Draw(t, "apply") {
				w.Apply(drawStepOrder(t, w.World, w.Plan()), alwaysSucceed)
				w.Plan() // a run ends with a check, which counts the guests that it has repaired
				story = append(story, "apply")
			}
			w.advanceTime()
			w.check(t, story)
		}

		for range 5 { // until all guests are healthy
			w.Apply(w.Plan(), alwaysSucceed)
			w.ObserveFor(time.Hour)
		}
		w.check(t, story)

		// A server that left the Spec and that somebody stopped is started by hand.
		for _, name := range slices.Sorted(maps.Keys(w.Dropped)) {
			if strings.Contains(render(w.Plan()), "hlctl guests start "+name) {
				w.RunOperation(assess.Operation{Kind: assess.OpStart, Guest: name})
			}
		}
		w.Apply(w.Plan(), alwaysSucceed)
		if why := w.unhealthyGuests(); why != "" {
			t.Fatalf("%s\nit never gets well:\n%s\n%s", strings.Join(story, "\n"), why, render(w.Plan()))
		}

		w.CutPower()
		w.advanceTime()
		for _, name := range rapid.Permutation(w.Spec.HostNames()).Draw(t, "order") {
			w.PowerOn(name)
		}
		w.advanceTime()

		p := w.Plan()
		w.Apply(p, alwaysSucceed)
		w.check(t, append(story, "the power fails"))
		if why := w.unhealthyGuests(); why != "" {
			t.Fatalf("%s\nafter the power cut one apply leaves:\n%s\nits plan was:\n%s\nnow it is:\n%s", strings.Join(story, "\n"), why, render(p), render(w.Plan()))
		}
	})
}

func (w *userFleet) check(t *rapid.T, story []string) {
	if len(w.Violations) > 0 {
		t.Fatalf("%s\nwant no violations, got:\n%s", strings.Join(story, "\n"), strings.Join(w.Violations, "\n"))
	}
}
