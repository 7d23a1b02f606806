package engine

import (
	"testing"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// recordedProgress returns a progress, and the texts of its events.
func recordedProgress() (*progress, *[]string) {
	var texts []string
	pr := newProgress()
	pr.emit = func(e *homelabv1.Event) { texts = append(texts, e.GetText()) }
	return pr, &texts
}

// webStep returns a step for the guest web on pve1.
func webStep(a homelabv1.Action) *homelabv1.Step {
	return &homelabv1.Step{Action: a, Guest: "web", Node: "web", Host: "pve1"}
}

func stageFor(op *assess.Operation) *request.Stage {
	sp := &spec.Spec{Guests: map[string]*spec.Guest{"web": {Name: "web"}}}
	return &request.Stage{Number: 1, Spec: sp, Options: fleet.PlanOptions{Op: op}}
}

func rebootStage(kind assess.OperationKind) *assess.Operation {
	return &assess.Operation{Kind: kind, Host: "pve1", Maintenance: &assess.MaintenanceStage{Reboot: &assess.Reboot{BootID: "boot-1"}}}
}

func TestRestartIsSkippedUnlessInstallationRequiresIt(t *testing.T) {
	pr, _ := recordedProgress()
	stop := webStep(homelabv1.Action_ACTION_STOP)
	stop.IfRebootNeeded = true
	expect.Equal(t, "needless at first", pr.skipIfUnneeded(stop), true)
	expect.Equal(t, "flawless", pr.isFlawless(), true)

	pr.recordRebootNeed(webStep(homelabv1.Action_ACTION_INSTALL), &agentv1.StepResult{Learned: &agentv1.Learned{RebootNeeded: "for a kernel"}})
	expect.Equal(t, "needless with a new kernel", pr.skipIfUnneeded(stop), false)
}
