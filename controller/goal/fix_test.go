package goal

import (
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

func stageOn(kind assess.OperationKind, host string) *assess.Operation {
	return &assess.Operation{Kind: kind, Host: host, Maintenance: &assess.MaintenanceStage{}}
}

func TestFixDoesNotRepeatFinishedWork(t *testing.T) {
	reboot := &Command{Name: remediation.RebootHost, Args: []string{"pve1", "pve2", "pve3"}}
	update := &Command{Name: remediation.Update, Args: []string{"--hosts"}}
	waits := stageOn(assess.OpUndrain, "pve2")
	third := Stage{Operation: stageOn(assess.OpHostUpdate, "pve3")}
	const undrain = "when pve2 is running, to start its guests: hlctl hosts undrain pve2\n"
	for want, g := range map[string]Goal{
		undrain + "then: hlctl hosts reboot pve3":                {Command: reboot, Operation: waits, Stages: []Stage{third, third}},
		undrain + "then: hlctl update --hosts":                   {Command: update, Operation: waits},
		"to finish the remaining work: hlctl hosts undrain pve2": {Command: reboot, Operation: waits},
		"to finish the remaining work: hlctl update --hosts":     {Command: update, Operation: third.Operation},
		"to finish the remaining work: hlctl --spec a update":    {What: "update", Operation: stageOn(assess.OpUpdate, "")},
		"to finish the remaining work: hlctl --spec a apply":     {Operation: &assess.Operation{Kind: assess.OpRecreate, Guest: "k3s-1"}},
	} {
		if got := g.Fix(map[string]records.Drain{"pve2": {}}).ForSpec("a").String(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestIsSupersededBy(t *testing.T) {
	of := func(kind assess.OperationKind) *Goal {
		return &Goal{Operation: &assess.Operation{Kind: kind, Host: "pve2"}}
	}
	apply := &Goal{}
	typed := func(name remediation.Command, args ...string) *Goal {
		return &Goal{Command: &Command{Name: name, Args: args}, Operation: stageOn(assess.OpUndrain, "pve2")}
	}
	update := typed(remediation.Update, "--hosts")
	update.Stages = []Stage{{Operation: stageOn(assess.OpHostUpdate, "pve3")}}
	update.Stages[0].Operation.Guests = []string{"web"}
	lastReboot := typed(remediation.RebootHost, "pve2")

	for name, c := range map[string]struct {
		failed, later  *Goal
		sameSpec, want bool
	}{
		"the same update":              {failed: update, later: update, sameSpec: true, want: true},
		"with work in another Spec":    {failed: update, later: update, sameSpec: false, want: true},
		"all that is left, by name":    {failed: update, later: typed(remediation.Update, "pve3", "web"), sameSpec: true, want: true},
		"only the host that is left":   {failed: update, later: typed(remediation.Update, "pve3"), sameSpec: true, want: false},
		"only the guests":              {failed: update, later: typed(remediation.Update), sameSpec: true, want: false},
		"a reboot in its place":        {failed: update, later: typed(remediation.RebootHost, "pve3", "web"), sameSpec: true, want: false},
		"an apply after an update":     {failed: update, later: apply, sameSpec: true, want: false},
		"an undrain after an update":   {failed: update, later: of(assess.OpUndrain), sameSpec: true, want: false},
		"the undrain that was left":    {failed: lastReboot, later: of(assess.OpUndrain), sameSpec: true, want: true},
		"an apply after a restore":     {failed: of(assess.OpRestore), later: apply, sameSpec: true, want: true},
		"the apply of another Spec":    {failed: of(assess.OpRestore), later: apply, sameSpec: false, want: false},
		"a snapshot after a restore":   {failed: of(assess.OpRestore), later: of(assess.OpSnapshot), sameSpec: true, want: false},
		"the destruction of that Spec": {failed: update, later: of(assess.OpDestroy), sameSpec: true, want: true},
	} {
		if got := c.failed.IsSupersededBy(c.later, c.sameSpec); got != c.want {
			t.Errorf("%s: IsSupersededBy = %t, want %t", name, got, c.want)
		}
	}
}

func TestContinueCommandRepeatsCommandOfGoal(t *testing.T) {
	for _, c := range []struct {
		goal    Goal
		command remediation.Command
		args    []string
	}{
		{goal: Goal{NoRestart: true, Prune: true}, command: remediation.Apply, args: []string{"--no-restart", "--prune"}},
		{goal: Goal{Operation: &assess.Operation{Kind: assess.OpRecreateOutdated, Guest: "web"}}, command: remediation.RecreateOutdated, args: []string{"web"}},
		{goal: Goal{Operation: &assess.Operation{Kind: assess.OpRecreate, Guest: "web"}, Confirmed: &Approval{}}, command: remediation.Recreate, args: []string{"web"}},
		{goal: Goal{Operation: &assess.Operation{Kind: assess.OpRecreate, Guest: "web", Finishes: true}, Confirmed: &Approval{}}, command: remediation.Apply},
		{goal: Goal{Operation: &assess.Operation{Kind: assess.OpRestore, Snapshot: &homelabv1.Snapshot{Name: "s"}}}, command: remediation.Restore, args: []string{"s"}},
		{goal: Goal{Operation: &assess.Operation{Kind: assess.OpForgetCluster}}, command: remediation.NewCluster},
		{goal: Goal{Operation: &assess.Operation{Kind: assess.OpDrain, Host: "pve2"}}, command: remediation.Drain, args: []string{"pve2"}},
		{goal: Goal{Operation: &assess.Operation{Kind: assess.OpUndrain, Host: "pve2"}}, command: remediation.Undrain, args: []string{"pve2"}},
	} {
		if got, want := c.goal.ContinueCommand("then").String(), c.command.To("then", c.args...).String(); got != want {
			t.Errorf("Rest = %q, want %q", got, want)
		}
	}
}

func TestFailedWindowIsSupersededByAnyUpdateOfItsSpec(t *testing.T) {
	window := &Goal{Operation: &assess.Operation{Kind: assess.OpUpdate, Guests: []string{"web"}, Maintenance: &assess.MaintenanceStage{WindowCloses: noon}}}
	for command, want := range map[remediation.Command]bool{remediation.Update: true, remediation.RebootHost: false} {
		later := &Goal{Command: &Command{Name: command, Args: []string{"pve1"}}}
		if got := window.IsSupersededBy(later, true); got != want {
			t.Errorf("IsSupersededBy(%s) = %t, want %t", command, got, want)
		}
	}
}
