package records

import (
	"slices"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestFailedStepRegainsItsOwnerOnlyIfTheGuestMayBeWhole(t *testing.T) {
	before := Outage{Owner: "request", StoppedAt: time.Unix(1, 0)}
	for name, tc := range map[string]struct {
		action     homelabv1.Action
		mayHaveRun bool
		want       Outage
	}{
		"a destruction that was refused":   {homelabv1.Action_ACTION_DESTROY, false, before},
		"a destruction with no result":     {homelabv1.Action_ACTION_DESTROY, true, Outage{}},
		"a start that was refused":         {homelabv1.Action_ACTION_START, false, Outage{}},
		"a move of disks that was refused": {homelabv1.Action_ACTION_DETACH, false, before},
		"a move of disks with no result":   {homelabv1.Action_ACTION_DETACH, true, Outage{Owner: "request", StoppedAt: before.StoppedAt, MayLackDisks: true}},
	} {
		var rec Guest
		for _, w := range RegainOutage(&homelabv1.Step{Action: tc.action, Guest: "photos"}, before, tc.mayHaveRun, time.Unix(2, 0)) {
			if err := w.Change(&rec); err != nil {
				t.Fatal(err)
			}
		}
		if rec.Outage != tc.want {
			t.Errorf("%s: outage = %+v, want %+v", name, rec.Outage, tc.want)
		}
	}
}

func TestFailedStepGivesNoOwnerToAGuestThatHadNone(t *testing.T) {
	if writes := RegainOutage(&homelabv1.Step{Action: homelabv1.Action_ACTION_DETACH}, Outage{}, true, time.Unix(2, 0)); len(writes) > 0 {
		t.Errorf("got %d writes, want none", len(writes))
	}
}

func TestStopIsTemporaryOnlyIfAStartUndoesIt(t *testing.T) {
	type steps = []*homelabv1.Step
	step := func(id string, a homelabv1.Action) *homelabv1.Step {
		return &homelabv1.Step{Id: id, Action: a, Host: "pve1", Vmid: 201}
	}
	start := step("start", homelabv1.Action_ACTION_START)
	for name, tc := range map[string]struct {
		before, after steps
		change        func(*homelabv1.Step, *homelabv1.VirtualMachine)
		want          bool
	}{
		"a start follows":           {after: steps{start}, want: true},
		"nothing follows":           {},
		"the node has left":         {before: steps{step("leave", homelabv1.Action_ACTION_LEAVE)}, after: steps{start}},
		"the stop leaves etcd":      {after: steps{start}, change: func(s *homelabv1.Step, _ *homelabv1.VirtualMachine) { s.LeavesFirst = true }},
		"the stop is for a restore": {after: steps{start}, change: func(s *homelabv1.Step, _ *homelabv1.VirtualMachine) { s.KeepsData = true }},
		"the VM was off": {after: steps{start}, change: func(_ *homelabv1.Step, vm *homelabv1.VirtualMachine) {
			vm.Power = homelabv1.Power_POWER_STOPPED
		}},
	} {
		stop := step("stop", homelabv1.Action_ACTION_STOP)
		vm := &homelabv1.VirtualMachine{Vmid: 201, Power: homelabv1.Power_POWER_RUNNING}
		if tc.change != nil {
			tc.change(stop, vm)
		}

		hosts := map[string]*homelabv1.Observation{"pve1": {Vms: []*homelabv1.VirtualMachine{vm}}}
		run := NewRun("lab", nil, Purpose{}, slices.Concat(tc.before, steps{stop}, tc.after), hosts)
		if got := run.isTemporary(stop, Guest{}); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}
