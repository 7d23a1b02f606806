package plan_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

var commands = []string{"true"}

// drawVerify gives the cluster and some guests verify commands.
func drawVerify(t *rapid.T, w *plantest.World) {
	if w.Spec.K3s != nil && rapid.Bool().Draw(t, "k3s.verify") {
		w.Spec.K3s.Verify = commands
	}
	for _, name := range w.Spec.GuestNames() {
		if rapid.IntRange(0, 3).Draw(t, "verify") < 3 {
			w.Spec.Guests[name].Verify = commands
		}
	}
}

// systems returns the operating systems of all hosts and their VMs, in a fixed order.
func systems(w *plantest.World) (all []*plantest.System) {
	for _, name := range w.Spec.HostNames() {
		h := w.Hosts[name]
		all = append(all, &h.System)
		for _, vmid := range slices.Sorted(maps.Keys(h.VMs)) {
			all = append(all, &h.VMs[vmid].System)
		}
	}
	return all
}

func drawUpdates(t *rapid.T, w *plantest.World) {
	for _, sys := range systems(w) {
		drawn := rapid.SampledFrom([]plantest.System{{Updates: 2, Kernel: true}, {Updates: 1}, {}, {NeedsReboot: true}}).Draw(t, "updates")
		drawn.Boots = sys.Boots
		*sys = drawn
	}
}

// clearMaintenanceFaults clears the faults of verify commands, repositories and reboots.
func clearMaintenanceFaults(w *plantest.World) {
	w.ClusterFailsFrom = 0
	for _, h := range w.Hosts {
		h.Ceph = false
		h.StaysOff = false
		h.FailingRepository = false
		for _, vm := range h.VMs {
			vm.FailsVerify = false
			vm.FailingRepository = false
		}
	}
}

// operator is a person who rolls something out, and who checks each plan and step.
type operator struct {
	*userFleet
	story            []string
	noFaults         bool // nothing is broken, so nothing may be refused
	noRandomFailures bool // no step fails by chance
	steps            int  // the number of steps planned so far

	// These fields describe the current run.
	op    *assess.Operation
	p     *homelabv1.Plan
	state *assess.State
	// stopsRollout has the guests whose failure stops the run at the health checks between nodes: all but those that it only starts or repairs.
	stopsRollout map[string]bool
}

func (k *operator) fail(why string) {
	k.t.Fatalf("%s\nafter: %s\n%s", why, strings.Join(k.story, "; "), render(k.p))
}

func (k *operator) BeginPlan(op *assess.Operation, p *homelabv1.Plan) *homelabv1.Plan {
	k.op, k.p, k.state, k.stopsRollout = op, p, assess.Of(k.Desired(), k.Observed(), k.Now), maps.Clone(k.Failed)
	k.steps += len(p.GetSteps())
	if op.Is(assess.OpHostUpdate) && plantest.IsBlocked(p) && (len(p.GetSteps()) > 0 || p.GetDrain() != nil) {
		k.fail("the host is refused, and still changed")
	}
	if k.state.Quorum.TooFewRun { // there is no quorum to keep; a real join waits for a quorum, but the model's join fails
		checkNoCycle(k.t, p)
		return p
	}
	return drawStepOrder(k.t, k.World, p)
}

func (k *operator) ChooseOutcome(s *homelabv1.Step, blocked string) plantest.Outcome {
	if blocked != "" && k.noFaults {
		k.fail(s.GetId() + " is refused at its turn: " + blocked)
	}
	k.checkHealthCheckOrder(s)
	if k.noRandomFailures || rapid.IntRange(0, 19).Draw(k.t, "goes") < 19 {
		return plantest.Succeeds
	}
	return rapid.SampledFrom([]plantest.Outcome{plantest.Fails, plantest.ResultLost}).Draw(k.t, "how")
}

// checkHealthCheckOrder fails if a step interrupts a guest that works, or changes a host, after a check has failed for another guest.
func (k *operator) checkHealthCheckOrder(s *homelabv1.Step) {
	g := k.state.Guest(s.GetGuest())
	ofHost := s.GetAction() == homelabv1.Action_ACTION_HOST_INSTALL || s.GetAction() == homelabv1.Action_ACTION_REBOOT
	ofGuest := g != nil && interrupts(s) && g.Condition.Health == assess.Healthy
	if (!ofHost && !ofGuest) || k.op.Is(assess.OpStop) {
		return
	}
	k.stopsRollout[s.GetGuest()] = true
	for name := range k.Failed {
		if name == plantest.ClusterCheck {
			if ofGuest && g.Want.IsK3sNode() && !g.Record.ClusterUnverified {
				k.fail(s.GetId() + " runs although k3s.verify has failed")
			}
			continue
		}
		host := k.Spec.Guests[name].Host
		awaitsReboot := k.op.Maintains(host) && slices.Contains(k.state.Desired.Drained[host].Guests, name)
		if k.stopsRollout[name] && !k.Failed[s.GetGuest()] && !awaitsReboot {
			k.fail(s.GetId() + " runs although " + name + " has failed its verify commands")
		}
	}
}

// injectFault injects one random fault that a rollout may meet.
func (k *operator) injectFault() {
	name := rapid.SampledFrom(k.Spec.GuestNames()).Draw(k.t, "guest")
	h, vm := k.Hosts[k.Spec.Guests[name].Host], k.vm(name)
	kind := rapid.SampledFrom([]string{"verify", "verify", "k3s.verify", "breaks", "breaks", "repository", "host's repository", "Ceph", "stays off", "bad luck"}).Draw(k.t, "trouble")
	k.story = append(k.story, kind+" "+name)
	k.noFaults = false

	switch {
	case kind == "k3s.verify":
		k.ClusterFailsFrom = rapid.IntRange(1, 3).Draw(k.t, "from")
	case kind == "breaks":
		injectFault(k.t, k.World)
		if len(k.Records) == 0 { // only the records know of a failure
			clear(k.Failed)
		}
	case kind == "host's repository":
		h.FailingRepository = true
	case kind == "Ceph":
		h.Ceph = true
	case kind == "stays off":
		h.StaysOff = true
	case kind == "bad luck":
		k.noRandomFailures = false
	case vm == nil:
	case kind == "verify":
		vm.FailsVerify = true
	case kind == "repository":
		vm.FailingRepository = true
	}
}

// drawRollout returns a command, and whether it has nothing to do once it has succeeded.
func (k *operator) drawRollout() (run func() bool, ends bool) {
	guests := xslices.Without(k.Spec.GuestNames(), func(name string) bool { return k.Spec.Guests[name].IsStandby() })
	request := func(op *assess.Operation) func() bool { return func() bool { return k.RunRequest(op, false, k) } }
	ask := plan.MaintenanceRequest{Guests: k.Spec.GuestNames(), Everyone: true}
	kind := rapid.SampledFrom([]string{"update --hosts", "update --hosts", "update", "hosts reboot", "update --hosts --no-restart", "apply", "restart", "recreate --outdated", "stop --all"}).Draw(k.t, "command")
	k.story = append(k.story, kind)

	switch kind {
	case "apply":
		for _, g := range k.Spec.Guests {
			g.CPUs++
		}
		return request(nil), true
	case "restart":
		return request(&assess.Operation{Kind: assess.OpRestart, Guests: guests}), false
	case "recreate --outdated":
		k.Spec.Images[k.Spec.ImageNames()[0]].SHA256 = "bb"
		return request(&assess.Operation{Kind: assess.OpRecreateOutdated}), true
	case "stop --all":
		return func() bool {
			return k.RunRequest(&assess.Operation{Kind: assess.OpStop, Everyone: true}, false, k) && k.RunRequest(&assess.Operation{Kind: assess.OpStart, Everyone: true}, false, k)
		}, false
	case "hosts reboot":
		ask = plan.MaintenanceRequest{Hosts: k.Spec.HostNames(), Reboots: true}
	case "update":
	default:
		ask.Hosts = k.Spec.HostNames()
		ask.NoRestart = strings.HasSuffix(kind, "--no-restart")
	}
	return func() bool { return k.runUpdateStages(ask) }, !ask.Reboots
}

// runUpdateStages runs the stages of an update, in which each machine boots at most once.
func (k *operator) runUpdateStages(ask plan.MaintenanceRequest) bool {
	limits := map[*plantest.System]int{}
	for _, sys := range systems(k.World) {
		limits[sys] = sys.Boots + 1
		if ask.NoRestart && k.noFaults {
			limits[sys]--
		}
	}
	ok := k.RunMaintenance(ask, k)
	for sys, most := range limits {
		if sys.Boots > most {
			k.fail("a machine has booted too often")
		}
	}
	return ok
}

// Whatever is rolled out, and whatever fails meanwhile: the quorum is kept unless the plan says that Kubernetes pauses, a failed
// check protects all other guests in that run and the next, a refused host is not changed, and no machine boots twice. Without
// a fault the command succeeds, and then has nothing left to do.
func TestRolloutStopsAtFirstFailure(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/40, func(t *rapid.T) {
		k := &operator{userFleet: &userFleet{World: drawFleetOn(t, rapid.IntRange(1, 3).Draw(t, "hosts")), t: t}, noFaults: true, noRandomFailures: true}
		drawVerify(t, k.World)
		drawUpdates(t, k.World)
		run, ends := k.drawRollout()

		for round := range 3 {
			for range rapid.IntRange(0, 2).Draw(t, "troubles") {
				k.injectFault()
			}

			k.story = append(k.story, "run")
			k.steps = 0
			switch ok := run(); {
			case len(k.Violations) > 0:
				k.fail(strings.Join(k.Violations, "\n"))
			case k.noFaults && (!ok || k.unhealthyGuests() != ""):
				k.fail("nothing is broken, and it does not succeed\n" + k.unhealthyGuests())
			case k.noFaults && ends && round > 0 && k.steps > 0:
				k.fail("it has something to do again")
			}
			k.ObserveFor(11 * time.Minute)
		}
	})
}
