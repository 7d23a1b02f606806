package engine

import (
	"context"
	"slices"
	"testing"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// fakeDrain is a drained host whose guest web is cordoned.
type fakeDrain struct {
	drained, cordoned, recorded bool
	paused                      string
	sendErr                     error
}

func (*fakeDrain) UncordonStep(drain *homelabv1.Step) *homelabv1.Step {
	if drain.GetAction() != homelabv1.Action_ACTION_DRAIN {
		return nil
	}
	return webStep(homelabv1.Action_ACTION_UNCORDON)
}

func (f *fakeDrain) Forget(context.Context, string) error {
	f.recorded = false
	return nil
}

func (f *fakeDrain) send(*homelabv1.Step) (*agentv1.StepResult, error) {
	f.cordoned = f.sendErr != nil
	return &agentv1.StepResult{}, f.sendErr
}

func newRollback(t *testing.T, pr *progress) (*rollback, *fakeDrain) {
	t.Helper()
	f := &fakeDrain{drained: true, cordoned: true, recorded: true}
	return &rollback{
		cordons: f, send: f.send, life: t.Context(), op: rebootStage(assess.OpHostUpdate), progress: pr,
		leaveDrain:  func(fleet.State, string) { f.drained = false },
		pauseReason: func() string { return f.paused },
	}, f
}

func TestRollbackUndoesADrainOnlyWhileTheGuestsRun(t *testing.T) {
	drain := []*homelabv1.Step{webStep(homelabv1.Action_ACTION_DRAIN)}
	stop := []*homelabv1.Step{webStep(homelabv1.Action_ACTION_STOP)}
	leave := []*homelabv1.Step{webStep(homelabv1.Action_ACTION_LEAVE)}
	p := &homelabv1.Plan{Drain: &homelabv1.HostDrain{Host: "pve1"}, Steps: slices.Concat(drain, stop)}

	for name, c := range map[string]struct {
		succeeded, failed []*homelabv1.Step
		before            map[string]records.Drain
		paused            string
		sendErr           error

		drained, cordoned bool
		warnings          int
	}{
		"failed drain":       {failed: drain},
		"stopped guest":      {succeeded: stop, drained: true, cordoned: true},
		"failed stop":        {failed: stop, drained: true, cordoned: true},
		"drained before":     {before: map[string]records.Drain{"pve1": {}}, drained: true, cordoned: true},
		"deleted Node":       {succeeded: leave, cordoned: true},
		"pause":              {paused: "paused", cordoned: true},
		"pause after a stop": {succeeded: stop, paused: "paused", drained: true, cordoned: true},
		"failed uncordon":    {sendErr: errdefs.ErrUnavailable, cordoned: true, warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			pr, events := recordedProgress()
			pr.succeeded = c.succeeded
			pr.failed = c.failed
			rb, f := newRollback(t, pr)
			f.paused = c.paused
			f.sendErr = c.sendErr

			rb.undoDrains(fleet.State{Drained: c.before}, p)

			expect.Equal(t, "drained", f.drained, c.drained)
			expect.Equal(t, "cordoned", f.cordoned, c.cordoned)
			expect.Equal(t, "cordon recorded", f.recorded, c.cordoned)
			expect.Equal(t, "warnings", len(*events), c.warnings)
		})
	}
}

func TestRollbackEndsTheDrainWhenTheGuestsAreBack(t *testing.T) {
	for name, c := range map[string]struct {
		failed, skipped    int32
		lastStage, drained bool
	}{
		"another Spec follows": {},
		"last stage":           {lastStage: true, skipped: 1},
		"failed start":         {failed: 1, drained: true},
	} {
		pr, _ := recordedProgress()
		pr.sum.Failed = c.failed
		rb, f := newRollback(t, pr)

		rb.endDrain(fleet.State{}, c.lastStage)
		expect.Equal(t, name+": drained", f.drained, c.drained)
		expect.Equal(t, name+": skipped", pr.sum.GetSkipped(), c.skipped)
	}
}
