package plan_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// drawRecoverable draws a healthy cluster with pending edits. Another tool may have built some of its nodes.
func drawRecoverable(t *rapid.T) *editableFleet {
	w := drawEditableFleet(t)
	for _, name := range w.Spec.GuestNames() {
		if rapid.Bool().Draw(t, "adopted") {
			w.makeAdopted(name)
		}
	}
	if rapid.IntRange(0, 5).Draw(t, "HA") == 5 {
		w.vm(rapid.SampledFrom(w.Spec.GuestNames()).Draw(t, "guest with HA")).HA = true
	}

	for range rapid.IntRange(0, 4).Draw(t, "changes") {
		w.edit()
	}
	return w
}

// makeAdopted gives a guest a k3s with settings that no Spec can describe.
func (w *editableFleet) makeAdopted(name string) {
	vm := w.vm(name)
	vm.Generation = 0
	vm.Mark = w.Mark(name, vm.VMID, vm.UUID, 0)
	vm.Installation = &homelabv1.K3SInstallation{
		Layout: homelabv1.K3SLayout_K3S_LAYOUT_FOREIGN, Role: homelabv1.Role_ROLE_SERVER, Unit: "k3s", NodeName: name,
		Secrets: []string{"etcd-s3-secret-key"}, RegistryCredentials: true,
	}
	if vm.Agent {
		vm.Installation.Role = homelabv1.Role_ROLE_AGENT
	}

	rec := w.Records[name]
	rec.Generation = 0
	w.Records[name] = rec
	w.story = append(w.story, name+" is adopted")
}

func TestRehearsalPredictsARestoreThatWaitsForNothingElse(t *testing.T) {
	t.Parallel()
	restores := 0
	checkProperty(t, worldCount/15, func(t *rapid.T) {
		w := drawRecoverable(t)
		snap := &homelabv1.Snapshot{Name: "newest", At: timestamppb.New(w.Now), K3SVersion: w.Spec.K3s.Version}
		obstacles := plan.RehearseRestore(assess.Of(w.Desired(), w.Observed(), w.Now), w.Observed(), snap)
		obstacles = slices.DeleteFunc(obstacles, func(n *homelabv1.Note) bool { return strings.HasPrefix(n.GetText(), "if the servers' VMs were lost") })

		for _, m := range w.Nodes {
			m.VM.Active = !m.Server
		}
		w.ObserveFor(rapid.SampledFrom([]time.Duration{0, time.Hour}).Draw(t, "outage"))
		first := w.PlanWith(func(want *assess.Desired) {
			want.Operation = &assess.Operation{Kind: assess.OpRestore, Snapshot: snap}
			want.NoRestart = true
		})
		if planned := first.GetForgetsCluster() && !plantest.IsBlocked(first); planned != (len(obstacles) == 0) {
			t.Fatalf("%s\nthe rehearsal found %v, but the plan is:\n%s", strings.Join(w.story, "\n"), obstacles, render(first))
		}
		if len(obstacles) > 0 {
			return
		}

		w.DiscardCluster(first, snap)
		second := w.PlanWith(func(want *assess.Desired) { want.NoRestart = true })
		for _, s := range first.GetSteps() {
			if s.GetAction() == homelabv1.Action_ACTION_CLEAN && w.Spec.Guests[s.GetGuest()].IsK3sNode() {
				w.checkRecovery(second, s.GetGuest())
			}
		}
		restores++
	})

	if restores == 0 {
		t.Error("no restore was planned, want some")
	}
}

func TestRepairAndRejoinWaitForNothingElse(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/40, func(t *rapid.T) {
		w := drawRecoverable(t)
		w.vm("db").Active = false
		w.ObserveFor(time.Hour)

		rejoins := rapid.Bool().Draw(t, "rejoin")
		p := w.PlanWith(func(want *assess.Desired) {
			want.NoRestart = true
			if rejoins {
				want.Operation = &assess.Operation{Kind: assess.OpRejoin, Guest: "db"}
			}
		})
		if joinOf(p, "db") != nil && w.Spec.Guests["db"].IsWorker() {
			w.checkRecovery(p, "db")
		}
	})
}

func joinOf(p *homelabv1.Plan, guest string) *homelabv1.Step {
	for _, s := range p.GetSteps() {
		if s.GetGuest() == guest && action.Of(s.GetAction()).Joins {
			return s
		}
	}
	return nil
}

// checkRecovery checks that a plan brings a node back, and that only steps which the node needs come before that.
func (w *editableFleet) checkRecovery(p *homelabv1.Plan, guest string) {
	join := joinOf(p, guest)
	if join == nil {
		w.t.Fatalf("%s\n%s does not come back:\n%s", strings.Join(w.story, "\n"), guest, render(p))
	}

	awaited := slices.Clone(join.GetAfter())
	for _, s := range slices.Backward(p.GetSteps()) {
		if !slices.Contains(awaited, s.GetId()) {
			continue
		}
		if !isPartOfRecovery(s) {
			w.t.Fatalf("%s\n%s waits for %s:\n%s", strings.Join(w.story, "\n"), join.GetId(), s.GetId(), render(p))
		}
		awaited = append(awaited, s.GetAfter()...)
	}
}

// isPartOfRecovery shares no rule with the planner.
func isPartOfRecovery(s *homelabv1.Step) bool {
	verb := action.Verb(s.GetAction())
	if verb == "change" {
		return !slices.ContainsFunc(s.GetChanges(), func(c *homelabv1.Change) bool { return !networkSetting.MatchString(c.GetSetting()) })
	}
	return slices.Contains(strings.Fields("restore join restart check snapshot drain halt leave clean"), verb)
}

var networkSetting = regexp.MustCompile(`^(net\d|address|gateway)`)
