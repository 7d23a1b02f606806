package plan_test

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestGuestOnAHostWithDiskErrorsIsRecreatedOnlyByName(t *testing.T) {
	s := loadGoldenStory(t, "stopped-guest-is-made-anew")
	findDestroyed := func() string {
		for _, step := range s.plan().GetSteps() {
			if step.GetAction() == homelabv1.Action_ACTION_DESTROY {
				return step.GetGuest()
			}
		}
		return ""
	}
	guest := findDestroyed()
	if guest == "" {
		t.Fatal("no guest is recreated on healthy hosts")
	}

	faults := []*homelabv1.KernelFault{{Kind: homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_DISK, Device: "sda"}}
	for _, h := range s.seen.Hosts {
		h.Observation.Health = &homelabv1.HostHealth{KernelFaults: faults}
	}
	expect.Equal(t, "guest that apply recreates", findDestroyed(), "")
	expect.Contains(t, renderProse(s.plan()), "reports disk errors on sda", "hlctl guests recreate "+guest)

	s.want.Operation = &assess.Operation{Kind: assess.OpRecreate, Guest: guest}
	expect.Equal(t, "guest that is recreated by name", findDestroyed(), guest)
}

func TestRebootWithADegradedPoolOnlyWarns(t *testing.T) {
	states := twoSpecs(t, nil, nil)
	s := loadGoldenStory(t, "upkeep-fleet")
	want := states[1].Desired
	want.Operation = plan.Stages(plan.MaintenanceRequest{Hosts: []string{"pve1"}, Reboots: true}, states)[1].Op
	s.seen.Hosts["pve1"].Observation.Health = &homelabv1.HostHealth{
		Pools: []*homelabv1.DiskPool{{Name: "tank", Degraded: true}}, Disks: []*homelabv1.DiskHealth{{Device: "sda"}, {Device: "sdb", Failed: true}},
	}

	wantStepsAndText(t, plan.Make(want, s.seen, s.now), "reboot", []string{"reboot/pve1"}, "tank is degraded or has errors, disk sdb is failing")
}
