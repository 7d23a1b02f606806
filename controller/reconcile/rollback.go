package reconcile

import (
	"errors"
	"slices"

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
	if event.Kind != goal.Succeed && !t.rollsBack && t.ownsGuest(records.Guest.IsStoppedForMove) {
		return t.returnGuests(ended, event)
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
	if !isOurs || ((failed || ended.Options.DespitePause) && mayReboot) || len(parts) == 0 {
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

// rollBackStopped returns the stage that follows a run which a pause or another command has stopped, or nil. That stage is the only one
// that runs during the pause.
func (t *goalTracker) rollBackStopped(ended request.Stage) *request.Stage {
	cancelled, _ := t.IsCancelled() // a store that does not answer cannot record a return either
	if t.rollsBack || (!cancelled && !t.isPaused()) {
		return nil
	}

	ended.Options.DespitePause = true
	stop := goal.Event{Kind: goal.Stop}
	if t.ownsGuest(func(rec records.Guest) bool { return !rec.Outage.StoppedAt.IsZero() || rec.Cordoned }) {
		return t.returnGuests(ended, stop)
	}
	return t.rollBack(ended, stop)
}

// ownsGuest reports whether the request has taken a guest out of service whose record matches.
func (t *goalTracker) ownsGuest(match func(records.Guest) bool) bool {
	all, err := t.fleet.Store.Guests.All(t.life)
	if err != nil {
		t.fleet.Log.Warn("records not read at the end of a request", "error", err)
	}
	return slices.ContainsFunc(guestsOwnedBy(t.id, all), func(name string) bool { return match(all[name]) })
}

// returnGuests returns the stage that brings back what the request has taken out of service.
func (t *goalTracker) returnGuests(ended request.Stage, event goal.Event) *request.Stage {
	t.rollsBack = true
	if event.Kind == goal.Fail && t.IsStored() {
		if err := t.storeFailedGoal(event); err != nil {
			t.fleet.Log.Warn("goal not stored", "error", err)
		}
	}

	req := ended.Request
	req.Options = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpReturn, Owner: t.id}, DespitePause: ended.Options.DespitePause}
	req.Continues = true
	req.AllPhases = true
	req.Stages = nil
	req.Then = nil
	req.Digest = ""
	return &request.Stage{Request: req, Number: ended.Number + 1}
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
