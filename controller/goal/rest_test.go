package goal

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/remediation"
)

func stageOn(kind assess.OperationKind, host string) *assess.Operation {
	return &assess.Operation{Kind: kind, Host: host, Maintenance: &assess.MaintenanceStage{}}
}

func TestTheWayOutRepeatsNothingThatWasDone(t *testing.T) {
	reboot := &Command{Name: remediation.RebootHost, Args: []string{"pve1", "pve2", "pve3"}}
	update := &Command{Name: remediation.Update, Args: []string{"--hosts"}}
	waits := stageOn(assess.OpUndrain, "pve2")
	third := Stage{Operation: stageOn(assess.OpHostTurn, "pve3")}
	const undrain = "when pve2 runs, to start its guests: hlctl hosts undrain pve2\n"
	for want, g := range map[string]Goal{
		undrain + "then: hlctl hosts reboot pve3":  {Command: reboot, Operation: waits, Stages: []Stage{third, third}},
		undrain + "then: hlctl update --hosts":     {Command: update, Operation: waits},
		"to do the rest: hlctl hosts undrain pve2": {Command: reboot, Operation: waits},
		"to do the rest: hlctl update --hosts":     {Command: update, Operation: third.Operation},
		"to do the rest: hlctl --spec a update":    {What: "update", Operation: stageOn(assess.OpUpdate, "")},
		"to do the rest: hlctl --spec a apply":     {Operation: &assess.Operation{Kind: assess.OpRecreate, Guest: "k3s-1"}},
	} {
		if got := g.WayOut(map[string]records.Drain{"pve2": {}}).ForSpec("a").String(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestWhichRequestSettlesAFailedGoal(t *testing.T) {
	of := func(kind assess.OperationKind) *Goal {
		return &Goal{Operation: &assess.Operation{Kind: kind, Host: "pve2"}}
	}
	apply := &Goal{}
	typed := func(name remediation.Command, args ...string) *Goal {
		return &Goal{Command: &Command{Name: name, Args: args}, Operation: stageOn(assess.OpUndrain, "pve2")}
	}
	update := typed(remediation.Update, "--hosts")
	update.Stages = []Stage{{Operation: stageOn(assess.OpHostTurn, "pve3")}}
	update.Stages[0].Operation.Guests = []string{"web"}
	lastReboot := typed(remediation.RebootHost, "pve2")
	for name, c := range map[string]struct {
		failed, later  *Goal
		sameSpec, want bool
	}{
		"the same update":              {update, update, true, true},
		"with work in another Spec":    {update, update, false, true},
		"all that is left, by name":    {update, typed(remediation.Update, "pve3", "web"), true, true},
		"only the host that is left":   {update, typed(remediation.Update, "pve3"), true, false},
		"only the guests":              {update, typed(remediation.Update), true, false},
		"a reboot in its place":        {update, typed(remediation.RebootHost, "pve3", "web"), true, false},
		"an apply after an update":     {update, apply, true, false},
		"an undrain after an update":   {update, of(assess.OpUndrain), true, false},
		"the undrain that was left":    {lastReboot, of(assess.OpUndrain), true, true},
		"an apply after a restore":     {of(assess.OpRestore), apply, true, true},
		"the apply of another Spec":    {of(assess.OpRestore), apply, false, false},
		"a snapshot after a restore":   {of(assess.OpRestore), of(assess.OpSnapshot), true, false},
		"the destruction of that Spec": {update, of(assess.OpDestroy), true, true},
	} {
		if got := c.failed.IsSettledBy(c.later, c.sameSpec); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
