package plan_test

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
)

func TestRebootStopsNothingWhileDpkgIsLocked(t *testing.T) {
	states := twoSpecs(t, nil, nil)
	s := loadGoldenStory(t, "upkeep-fleet")
	want := states[1].Desired
	want.Operation = plan.Stages(plan.MaintenanceRequest{Hosts: []string{"pve1"}, Reboots: true}, states)[1].Op
	host := want.Inspection.Hosts["pve1"]
	host.Busy = "apt (process 812) holds the dpkg lock on pve1"
	host.PackagesLocked = true
	p := plan.Make(want, s.seen, s.now)
	wantStepsAndText(t, p, "", []string{"stop/pve1/nas", "reboot/pve1"}, "")

	check := func(when string, truth homelabv1.Truth) {
		t.Helper()
		for _, step := range p.GetSteps() {
			if got := plan.RecheckStep(want, s.seen, step, s.now); action.Interrupts(step) && got.GetTruth() != truth {
				t.Errorf("%s: %s is allowed = %v, want %v", when, step.GetId(), got, truth)
			}
		}
	}
	check("locked", homelabv1.Truth_TRUTH_UNKNOWN)

	host.PackagesLocked = false
	host.Busy = "a package installation on the host is unfinished"
	check("apt was killed", homelabv1.Truth_TRUTH_NO)

	host.Busy = ""
	check("apt has finished", homelabv1.Truth_TRUTH_YES)
}

func TestMachineWithLockedDpkgIsNotUpToDate(t *testing.T) {
	states := twoSpecs(t, nil, map[string]*homelabv1.Packages{"pve1": {Known: fact.Yes(""), LockedBy: "apt (process 812)"}})
	s := loadGoldenStory(t, "upkeep-fleet")
	want := states[0].Desired
	want.Operation = plan.Stages(plan.MaintenanceRequest{Hosts: []string{"pve1"}}, states)[0].Op
	steps := plan.Make(want, s.seen, s.now).GetSteps()
	if len(steps) != 1 || steps[0].GetAction() != homelabv1.Action_ACTION_HOST_INSTALL {
		t.Errorf("steps = %v, want the installation, which waits for the lock", steps)
	}
}
