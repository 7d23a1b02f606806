package reconcile

import (
	"errors"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
)

// rollBack returns the stage that starts the guests of a host again, if the goal has ended before it sent the host's reboot. After
// Ctrl-C, a reboot that was sent is awaited first. Otherwise it returns nil. The stage is stored, so that it survives a restart of the controller.
func (t *goalTracker) rollBack(ended request.Stage, event goal.Event) *request.Stage {
	if t.moving != "" {
		return t.rollBackMove(ended, event)
	}

	op := ended.Options.Op
	failed := event.Kind == goal.Fail && op.Is(assess.OpHostUpdate)
	if op.Reboot() == nil || t.rollsBack || (!failed && event.Kind != goal.Stop) {
		return nil
	}

	isOurs, mayReboot, err := t.endDrain(op.Host, failed)
	if err != nil {
		t.fleet.Log.Warn("failure of the reboot not stored", "host", op.Host, "error", err)
	}
	mayReboot = mayReboot || op.Is(assess.OpUndrain)
	parts := plan.RollbackStages(op.Host, append([]plan.Stage{{Spec: ended.Spec, Op: op}}, ended.Stages...), mayReboot)
	if !isOurs || (failed && mayReboot) || len(parts) == 0 {
		return nil
	}

	ended.Stages = parts
	req, _ := ended.Next(nil)
	next := &request.Stage{Request: req, Number: ended.Number + 1}
	next.AwaitUntil(t.fleet.Now().Add(t.rebootTimeout))
	t.rollsBack = true
	if !t.IsStored() {
		return next
	}

	if failed {
		err = t.storeFailedGoal(event)
	}
	if err := errors.Join(err, t.storeStage(t.life, *next, nil)); err != nil {
		t.fleet.Log.Warn("goal not stored", "error", err)
	}
	return next
}

// rollBackMove returns the stage that starts the guest of a move that has failed or was cancelled, on whichever host has the guest now.
func (t *goalTracker) rollBackMove(ended request.Stage, event goal.Event) *request.Stage {
	guest := t.moving
	t.moving = ""
	if event.Kind == goal.Succeed || ended.Spec.Guests[guest].IsStandby() {
		return nil
	}

	next := &request.Stage{Request: ended.Request, Number: ended.Number + 1}
	next.Options = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpStart, Guest: guest}}
	next.Continues = true
	next.AllPhases = false
	next.Digest = ""
	t.rollsBack = true
	if event.Kind == goal.Fail && t.IsStored() {
		if err := t.storeFailedGoal(event); err != nil {
			t.fleet.Log.Warn("goal not stored", "error", err)
		}
	}
	return next
}

// Cancel returns the stage that follows a run which its caller has cancelled.
func (t *goalTracker) Cancel(ended request.Stage) *request.Stage {
	return t.rollBack(ended, goal.Event{Kind: goal.Stop})
}

// endDrain records whether the reboot for which a host was drained has failed. isOurs is false if the host is not drained, or if a
// person drained it. mayReboot is true if the reboot may have reached the host.
func (t *goalTracker) endDrain(host string, failed bool) (isOurs, mayReboot bool, err error) {
	drains, err := t.fleet.Store.Drains.All(t.life)
	drain := drains[host]
	if err != nil || !drain.ForReboot {
		return false, false, err
	}
	drain.Failed = failed
	if err := t.fleet.Store.Drains.Put(t.life, t.lock.Held(), host, drain); err != nil {
		return false, false, err
	}

	machines, err := t.fleet.Store.Maintenance.All(t.life)
	return err == nil, machines[records.HostMachine(host)].State == records.Rebooting, err
}
