package plan_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestUnhealthyGuestKeepsOldKernels(t *testing.T) {
	s := loadGoldenStory(t, "upkeep-fleet")
	assess.Of(s.want, s.seen, s.now).Guest("nas").VM.Power = homelabv1.Power_POWER_STOPPED
	kernels := map[records.Machine][]string{"guest/nas": {"6.1"}, "guest/w-1": {"6.1"}}
	s.want.Operation = &assess.Operation{Kind: assess.OpRemoveKernels, Maintenance: &assess.MaintenanceStage{Kernels: kernels}}
	wantStepsAndText(t, plan.Make(s.want, s.seen, s.now), "", []string{"remove_kernels/pve1/w-1"}, "")
}

func TestRebootWaitsForStartDelayOnAnotherHost(t *testing.T) {
	s := loadGoldenStory(t, "upkeep-fleet")
	st := assess.Of(s.want, s.seen, s.now)
	st.Fleet.Hosts["pve2"].Obs.Uptimes = &homelabv1.Uptimes{Seconds: map[int32]int64{151: 10}}
	s.want.Maintenance = map[records.Machine]records.Maintenance{"host/pve2": {Awaited: []records.AwaitedVM{{VMID: 151, BootID: "earlier", Up: time.Minute}}}}
	s.want.Operation = plan.Stages(plan.MaintenanceRequest{Hosts: []string{"pve1"}, Reboots: true}, []*assess.State{st})[0].Op
	wantStepsAndText(t, plan.Make(s.want, s.seen, s.now), "", nil, "on pve2, the start delay of VM 151")
}

func TestDespiteValuesAreUnambiguous(t *testing.T) {
	s := loadGoldenStory(t, "upkeep-fleet")
	s.want.Maintenance = map[records.Machine]records.Maintenance{"host/old": {Suspect: records.PackageSet{Kernel: "9.9"}}}
	vm := records.AwaitedVM{VMID: 151, Name: "local"}

	for _, c := range []struct {
		name             string
		machine          records.Machine
		unblocks, waives bool
	}{
		{name: "local", machine: "guest/local", unblocks: false, waives: false},
		{name: "guest/local", machine: "guest/local", unblocks: true, waives: false},
		{name: "old", machine: "host/old", unblocks: true, waives: false},
		{name: "151", machine: "host/old", unblocks: false, waives: true},
	} {
		s.want.Operation = &assess.Operation{Kind: assess.OpUpdate, Maintenance: &assess.MaintenanceStage{Despite: []string{c.name}}}
		st := assess.Of(s.want, s.seen, s.now)
		expect.Equal(t, "IsOverridden despite "+c.name, st.IsOverridden(c.machine), c.unblocks)
		expect.Equal(t, "IsWaived despite "+c.name, st.IsWaived("host/old", vm), c.waives)
	}
}

func TestHealSkipsGuestsStoppedByPendingUpdate(t *testing.T) {
	s := loadGoldenStory(t, "op-undrain")
	s.want.Operation = nil
	s.want.HealOnly = true
	for host, drain := range s.want.Drained {
		drain.Ended = true
		s.want.Drained[host] = drain
		if p := plan.Make(s.want, s.seen, s.now); len(p.GetSteps()) == 0 {
			t.Fatalf("want steps without an update:\n%s", render(p))
		}
		s.want.HostInMaintenance = host
	}
	wantStepsAndText(t, plan.Make(s.want, s.seen, s.now), "start", nil, "")
}
