package reconcile

import (
	"context"
	"errors"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/remediation"
)

// recordOutcome stores the outcome of the request. first is its first stage, and runErr the error of its last run. If the
// controller shuts down, or has lost the lock, the record stays for the next controller.
func (t *goalTracker) recordOutcome(ctx context.Context, first request.Stage, runErr error) {
	cause := context.Cause(ctx)
	if errors.Is(cause, engine.ErrShutdown) || errors.Is(cause, store.ErrLockLost) || t.life.Err() != nil {
		return
	}

	event := t.lastEvent(ctx, runErr)
	if t.rollsBack && event.Kind != goal.Block {
		event = goal.Event{Kind: goal.Stop} // the failure that led to the rollback is stored already
	}

	err := t.storeEnd(event)
	if err == nil && event.Kind == goal.Succeed {
		err = t.releaseGuests()
	}
	if err == nil && event.Kind == goal.Succeed && !first.Unattended {
		err = t.dismissSupersededGoals(first.AsGoal())
	}
	if err != nil {
		t.fleet.Log.Warn("end of the goal not stored", "error", err)
	}
}

// releaseGuests ends the outages of a request that has done all its work.
func (t *goalTracker) releaseGuests() error {
	for _, name := range guestsOwnedBy(t.id, t.last.State.Guests) {
		if _, _, err := t.fleet.Store.Guests.Write(t.life, t.lock.Held(), records.EndOutage(name, t.id)); err != nil {
			return err
		}
	}
	return nil
}

func (t *goalTracker) lastEvent(ctx context.Context, runErr error) goal.Event {
	res := t.last
	switch {
	case res != nil && res.Stopped != "" && t.isPaused():
		return goal.Event{Kind: goal.Stop}
	case res != nil:
		return res.Stage.AsGoal().JudgeOutcome(res.Outcome)
	case ctx.Err() != nil, runErr == nil, !t.IsStored():
		return goal.Event{Kind: goal.Stop}
	case t.stored.Operation.InWindow(): // no step has failed, so the next window may try
		return goal.Event{Kind: goal.Stop}
	}
	return goal.Event{Kind: goal.Fail, Cause: remediation.TextOf(runErr).WithoutFixes()}
}

// isPaused is false if the pause cannot be read. That stops a run too, but nobody has asked for it.
func (t *goalTracker) isPaused() bool {
	reason, _ := t.fleet.PauseReason(t.life)
	return reason != ""
}

func (t *goalTracker) storeEnd(event goal.Event) error {
	if cancelled, err := t.IsCancelled(); cancelled || err != nil || !t.IsStored() {
		return err
	}

	g := *t.stored
	switch event.Kind {
	case goal.Block:
		g = *t.last.Stage.AsGoal()
		g.Since = t.stored.Since
		g.SpecDigest = t.stored.SpecDigest
		g.Confirmed = goal.RemainingApproval(g.Confirmed, t.last.Succeeded)
	case goal.Fail:
		if err := t.storeFailedGoal(event); err != nil {
			return err
		}
	default:
	}
	return t.fleet.Store.Goals.Replace(t.life, t.lock.Held(), t.at, t.at, goal.Next(g, event, t.fleet.Now()))
}
