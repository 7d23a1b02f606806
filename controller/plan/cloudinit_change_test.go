package plan_test

import (
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

func stepsOfAction(p *homelabv1.Plan, a homelabv1.Action) []*homelabv1.Step {
	return xslices.Filter(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetAction() == a })
}

func TestAddedPackageIsInstalledOnlyByApplyInOwnGuests(t *testing.T) {
	const name = "guest-00003"
	for _, c := range []struct {
		name          string
		heal, adopted bool
		want          int
	}{
		{name: "apply", want: 1},
		{name: "heal", heal: true},
		{name: "an adopted guest", adopted: true},
	} {
		w := plantest.NewFleet(1, 4, 0)
		w.Apply(w.Plan(), alwaysSucceed)
		w.Spec.Guests[name].Packages.Names = []string{"jq"}
		want, seen := w.Desired(), w.Observed()
		want.HealOnly = c.heal
		host := seen.Hosts["pve0000"].Observation
		if rec := want.Guests[name]; c.adopted {
			rec.VMIn(host).Mark = w.Mark(name, rec.VMID, rec.UUID, 0)
			rec.Generation = 0
			want.Guests[name] = rec
			seen.Hosts["pve0000"].Probes[name].Identity.Generation = 0
		}

		if got := stepsOfAction(plan.Make(want, seen, w.Now), homelabv1.Action_ACTION_CHANGE); len(got) != c.want {
			t.Errorf("%s: the changes are %v, want %d", c.name, got, c.want)
		}
	}
}

func TestGuestsWhoseFirstBootFailedAreRecreatedOnlyByName(t *testing.T) {
	w := plantest.NewFleet(3, 5, 0)
	named := map[string]bool{}
	for i, name := range w.Spec.GuestNames() {
		w.StartGuest(w.AddGuestVM(name, int32(10000+i)))
		named[name] = true
	}
	want, seen := w.Desired(), w.Observed()
	for name, rec := range want.Guests {
		rec.ReadyAt = time.Time{}
		rec.MachineID = ""
		want.Guests[name] = rec
		seen.Hosts[rec.Host].Probes[name].Booted = plantest.No("cloud-init failed: error")
		seen.Hosts[rec.Host].Probes[name].Booted.Cause = homelabv1.Cause_CAUSE_CLOUD_INIT_FAILED
		seen.Hosts[rec.Host].Probes[name].CloudInit = plantest.No("no such package\nthe log repeats: no such package")

		// That boot has mounted a disk whose key mount is gone since.
		w.Spec.Guests[name].DataDisks = []spec.DataDisk{{Slot: "scsi1", Storage: "disks", Size: spec.GiB}}
		seen.Hosts[rec.Host].Probes[name].K3S.System = &homelabv1.GuestSystem{Mounts: []*homelabv1.DiskMount{{Slot: "scsi1", Path: "/srv/a", Supported: true}}}
	}

	unasked := plan.Make(want, seen, w.Now)
	if steps := unasked.GetSteps(); len(steps) > 0 {
		t.Errorf("without names, the plan has the steps %v, want none", steps)
	}
	if text := unasked.GetNotes()[0].GetText(); strings.Count(text, "--destroy") != len(named) {
		t.Errorf("the plan says %q, want one command for all guests", text)
	}
	if text := unasked.GetNotes()[0].GetText(); strings.Count(text, "no such package") != 1 {
		t.Errorf("the plan says %q, want the error once", text)
	}

	want.Destroy = named
	p := plan.Make(want, seen, w.Now)
	for a, count := range map[homelabv1.Action]int{homelabv1.Action_ACTION_DESTROY: 5, homelabv1.Action_ACTION_INIT: 1, homelabv1.Action_ACTION_JOIN: 4} {
		if got := len(stepsOfAction(p, a)); got != count {
			t.Errorf("the plan has %d steps of %s, want %d; its notes: %v", got, a, count, p.GetNotes())
		}
	}

	for name, rec := range want.Guests {
		rec.Stale = true
		want.Guests[name] = rec
	}
	if steps := stepsOfAction(plan.Make(want, seen, w.Now), homelabv1.Action_ACTION_DESTROY); len(steps) > 0 {
		t.Errorf("with old records, the plan destroys %d guests, want the safety limit to hold", len(steps))
	}
}
