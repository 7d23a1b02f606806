package plan_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// Each test here combines two features that are simple by themselves.

// loadGoldenStory returns the input of a golden plan.
func loadGoldenStory(t *testing.T, name string) *story {
	t.Helper()
	archive, err := txtar.ParseFile("testdata/" + name + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	return parseStory(t, archive)
}

func (s *story) plan() *homelabv1.Plan { return plan.Make(s.want, s.seen, s.now) }

// healthyFleet returns twoServers after its first apply.
func healthyFleet() *plantest.World {
	w := twoServers()
	w.Apply(w.Plan(), alwaysSucceed)
	w.ObserveFor(time.Hour)
	return w
}

// wantStepsAndText checks the ids of the steps that begin with a prefix, and that the plan's wording contains a text.
func wantStepsAndText(t *testing.T, p *homelabv1.Plan, prefix string, ids []string, text string) {
	t.Helper()
	got := slices.DeleteFunc(stepIDs(p), func(id string) bool { return !strings.HasPrefix(id, prefix) })
	if !slices.Equal(got, ids) {
		t.Errorf("steps = %q, want %q:\n%s", got, ids, render(p))
	}
	expect.Contains(t, renderProse(p), text)
}

func TestSoakBeforeAndAfterRecreationGetsTwoSteps(t *testing.T) {
	w := twoServers()
	for _, name := range []string{"k3s-2", "k3s-3"} {
		g := w.Spec.Guests[name]
		g.K3s.Role = spec.RoleAgent
		g.Timeouts.Soak = time.Minute
	}
	w.Apply(w.Plan(), alwaysSucceed)
	w.RunOperation(assess.Operation{Kind: assess.OpRecreate, Guest: "k3s-2"})
	w.Spec.Images["noble"].SHA256 = "bb"
	p := w.PlanWith(func(want *assess.Desired) { want.Operation = &assess.Operation{Kind: assess.OpRecreateOutdated} })
	wantStepsAndText(t, p, "s", []string{
		"soak/pve2/k3s-2", "save/pve2/k3s-2", "stop/pve2/k3s-2", "start/pve2/k3s-2",
		"soak/pve2/k3s-2/again", "save/pve3/k3s-3", "stop/pve3/k3s-3", "start/pve3/k3s-3",
	}, "")
}

func TestHealDoesNotFinishAFirstApply(t *testing.T) {
	w := twoServers()
	w.Apply(w.Plan(), func(s *homelabv1.Step) plantest.Outcome {
		if s.GetId() == "start/pve1/k3s-1" {
			return plantest.Killed
		}
		return plantest.Succeeds
	})
	w.StartGuest(w.Hosts["pve3"].VMs[203])
	w.ObserveFor(time.Hour)
	wantStepsAndText(t, w.PlanWith(setHealOnly), "", nil, "to create it: hlctl apply")
}

func TestFlagNoRestartPostponesMoveByRecreation(t *testing.T) {
	w := healthyFleet()
	for _, h := range w.Hosts {
		h.PVE = ""
	}
	w.Spec.Guests["k3s-3"].Host = "pve1"
	wantStepsAndText(t, w.Plan(), "destroy", []string{"destroy/pve3/k3s-3"}, "")
	wantStepsAndText(t, w.PlanWith(func(want *assess.Desired) { want.NoRestart = true }), "", nil, "the move requires recreating the VM (postponed by --no-restart)")
}

func TestFlagNoRestartPostponesNewAddressOfReadyNode(t *testing.T) {
	s := loadGoldenStory(t, "lease")
	s.want.NoRestart = true
	s.seen.Hosts["pve2"].Probes["k3s-6"].Addresses = []string{"192.0.2.56"}
	for _, h := range s.seen.Hosts { // with all voters healthy, nothing else holds k3s-6 back
		for _, probe := range h.Probes {
			for _, e := range probe.GetK3S().GetEtcd().GetMembers() {
				e.Healthy = plantest.Yes()
			}
		}
	}
	wantStepsAndText(t, s.plan(), "join/pve2", []string{"join/pve2/k3s-2", "join/pve2/k3s-5"}, "k3s needs a restart (postponed by --no-restart)")
}

func TestUpgradeIsCheckedAfterAnotherUpdate(t *testing.T) {
	s := loadGoldenStory(t, "k3s-upgrade-cut-off-in-a-soak")
	r := s.want.Guests["k3s-1"] // it has the new version already
	r.Updating = true
	s.want.Guests["k3s-1"] = r
	wantStepsAndText(t, s.plan(), "check", []string{"check/pve1/agent"}, "the interrupted update of k3s")
}

func TestClusterIsNotCreatedOnDrainedHost(t *testing.T) {
	w := twoServers()
	p := w.PlanWith(func(want *assess.Desired) { want.Drained = map[string]records.Drain{"pve1": {At: w.Now}} })
	wantStepsAndText(t, p, "init", []string{"init/pve2/k3s-2"}, "")
	wantStepsAndText(t, p, "join", []string{"join/pve3/k3s-3"}, "")
}

func TestOneNewServerGivesEveryNodeItsRole(t *testing.T) {
	w := twoServers()
	w.Spec.Guests["k3s-2"].K3s.Role = spec.RoleAgent
	for _, g := range w.Spec.Guests {
		g.K3s.Labels = map[string]string{"node-role.kubernetes.io/worker": "true"}
	}
	wantStepsAndText(t, w.Plan(), "label", []string{"label/pve1/k3s-1", "label/pve1/k3s-2", "label/pve1/k3s-3"}, "")
}

func TestRestartDoesNotStopGuestThatCannotStart(t *testing.T) {
	s := loadGoldenStory(t, "op-undo-cut-off-and-apply")
	guest := s.want.Spec.GuestNames()[0]
	for _, vm := range s.seen.Hosts[s.want.Spec.Guests[guest].Host].Observation.GetVms() {
		if vm.GetName() == guest {
			vm.Power = homelabv1.Power_POWER_RUNNING // somebody started it without its system disk
		}
	}
	s.want.Operation = &assess.Operation{Kind: assess.OpRestart, Guest: guest}
	wantStepsAndText(t, s.plan(), "", nil, "to restore the disk: hlctl guests undo "+guest)
}

func TestDroppedServerCountsForQuorumWhenStarted(t *testing.T) {
	w := healthyFleet()
	w.Hosts["pve2"].VMs[202].ShutDown()
	w.Dropped["k3s-2"] = w.Spec.Guests["k3s-2"]
	delete(w.Spec.Guests, "k3s-2")
	p := w.PlanWith(func(want *assess.Desired) { want.Operation = &assess.Operation{Kind: assess.OpStart, Guest: "k3s-2"} })
	wantStepsAndText(t, p, "", []string{"start/pve2/k3s-2", "boot/pve2/k3s-2", "join/pve2/k3s-2"}, "")
}

func TestStepsAvoidServerThatBecameWorker(t *testing.T) {
	w := twoServers()
	w.Spec.Guests["k3s-3"].K3s.Role = spec.RoleServer
	agent := *w.Spec.Guests["k3s-3"]
	agent.Name = "k3s-4"
	agent.VMID = 204
	agent.K3s = &spec.K3sNode{Role: spec.RoleAgent}
	w.Spec.Guests[agent.Name] = &agent
	w.Apply(w.Plan(), alwaysSucceed)
	w.ObserveFor(time.Hour)
	w.Spec.Guests["k3s-1"].K3s.Role = spec.RoleAgent
	w.Spec.Images["noble"].SHA256 = "bb"
	p := w.PlanWith(func(want *assess.Desired) {
		want.Operation = &assess.Operation{Kind: assess.OpRecreateOutdated}
		want.Destroy = map[string]bool{"k3s-1": true}
	})
	wantStepsAndText(t, p, "leave", []string{"leave/pve2/k3s-1", "leave/pve2/k3s-4"}, "")
}

func TestTwoMovesByRecreationDoNotTakeTheSameMemory(t *testing.T) {
	w := plantest.NewFleet(3, 6, 6)
	for _, h := range w.Hosts {
		h.PVE = ""
	}
	for _, name := range []string{"guest-00004", "guest-00005"} {
		w.Spec.Guests[name].Host = "pve0000"
		w.Spec.Guests[name].OnUnhealthy = spec.PolicyRecreate
	}
	w.Hosts["pve0000"].MemoryBytes = 7 << 30
	wantStepsAndText(t, w.Plan(), "destroy", []string{"destroy/pve0001/guest-00004"}, "2 GiB for guests of this plan")
}

func TestWorkerUpgradeWaitsForBlockedServers(t *testing.T) {
	w := plantest.NewFleet(3, 4, 4)
	w.ObserveFor(time.Hour)
	w.Spec.K3s.Version = "v1.36.0+k3s1"
	w.Hosts["pve0001"].Paused = true
	p := w.Plan()
	expect.Absent(t, renderProse(p), "update/pve0000/guest-00003")
	expect.Contains(t, renderProse(p), "servers are upgraded first, and guest-00001 is not upgraded in this plan")
}
