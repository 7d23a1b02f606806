package dispatch

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

func TestVMIsUnresponsiveOnlyAfterFailedProbe(t *testing.T) {
	const running, stopped = homelabv1.Power_POWER_RUNNING, homelabv1.Power_POWER_STOPPED
	unresponsive := &homelabv1.GuestLook{Ssh: fact.No("")}
	for name, c := range map[string]struct {
		vm         *homelabv1.VirtualMachine
		guestProbe *homelabv1.GuestLook
		want       bool
	}{
		"nothing answers":         {&homelabv1.VirtualMachine{Power: running}, unresponsive, true},
		"SSH answers":             {&homelabv1.VirtualMachine{Power: running}, &homelabv1.GuestLook{Ssh: fact.Yes("")}, false},
		"its agent answers":       {&homelabv1.VirtualMachine{Power: running, GuestAgent: fact.Yes("")}, unresponsive, false},
		"it has left the Spec":    {&homelabv1.VirtualMachine{Power: running}, nil, false},
		"the run starts it first": {&homelabv1.VirtualMachine{Power: stopped}, unresponsive, false},
	} {
		if got := isUnresponsive(c.vm, c.guestProbe); got != c.want {
			t.Errorf("%s: isUnresponsive = %t, want %t", name, got, c.want)
		}
	}
}

func TestUnresponsiveVMWhoseDisksStayIsForcedOffOnlyForRepair(t *testing.T) {
	proven := assess.Condition{Health: assess.Unhealthy, Due: true}
	recent := assess.Condition{Health: assess.Unhealthy}
	for name, c := range map[string]struct {
		op               *assess.Operation
		condition        assess.Condition
		keepsDisks, want bool
	}{
		"a repair":                    {op: nil, condition: proven, keepsDisks: true, want: true},
		"a restart of one that hangs": {op: &assess.Operation{Kind: assess.OpRestart}, condition: proven, keepsDisks: true, want: true},
		"one failed login":            {op: nil, condition: recent, keepsDisks: true, want: false},
		"the reboot of its host":      {op: &assess.Operation{Kind: assess.OpHostUpdate}, condition: proven, keepsDisks: true, want: false},
		"a stop":                      {op: &assess.Operation{Kind: assess.OpStop}, condition: proven, keepsDisks: true, want: false},
		"a teardown":                  {op: &assess.Operation{Kind: assess.OpDestroy}, condition: recent, keepsDisks: false, want: true},
	} {
		if got := forcesStop(c.op, c.condition, c.keepsDisks); got != c.want {
			t.Errorf("%s: forcesStop = %t, want %t", name, got, c.want)
		}
	}
}
