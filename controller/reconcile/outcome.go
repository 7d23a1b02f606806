package reconcile

import (
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// judgeRun returns the outcome of a request whose last run has ended.
func (t *goalTracker) judgeRun(res engine.Result) goal.Outcome {
	cancelled, _ := t.IsCancelled()
	if res.Stopped != "" && (cancelled || t.isPaused()) {
		return goal.Outcome{Cancelled: true}
	}

	o := res.Stage.AsGoal().Judge(res.LastRun)
	for _, name := range records.FindOwned(t.id, res.State.Guests) {
		rec := res.State.Guests[name]
		i := slices.IndexFunc(res.Plan.GetNotes(), func(n *homelabv1.Note) bool { return n.GetGuest() == name })
		if rec.IsStoppedForMove() && goal.BlockedGuests(res.Plan)[name] && t.IsStored() {
			o.Obstacle = name + ": " + res.Plan.GetNotes()[i].GetText()
			o.Owns = true
			o.CanReturn = fleet.IsReachable(res.State.Hosts[rec.Host])
		}
	}
	return o
}

// judgeError returns the outcome of a request whose last stage has not run. ctx is that of the stage.
func (t *goalTracker) judgeError(ctx context.Context, err error) goal.Outcome {
	cause := context.Cause(ctx)
	switch {
	case errors.Is(cause, engine.ErrShutdown), errors.Is(cause, store.ErrLockLost), t.life.Err() != nil:
		return goal.Outcome{Crashed: true}
	case ctx.Err() != nil, t.IsStored() && t.stored.Operation.InWindow(): // no step has failed, so the next window may try
		return goal.Outcome{Cancelled: true}
	}
	return goal.Outcome{Failure: remediation.TextOf(err).WithoutFixes()}
}

// isPaused is false if the pause cannot be read. That stops a run too, but nobody has asked for it.
func (t *goalTracker) isPaused() bool {
	reason, _ := t.fleet.PauseReason(t.life)
	return reason != ""
}

// end stores the outcome of a request whose last stage is given. It returns the stage that brings back the request's guests, or nil.
func (t *goalTracker) end(last request.Stage, o goal.Outcome) *request.Stage {
	t.hasEnded = true
	if o.Crashed { // the record stays for the next controller
		return nil
	}

	if err := t.storeEnd(last, o); err != nil {
		t.fleet.Log.Warn("end of the goal not stored", "error", err)
	}
	t.stored = nil
	if goal.After(o) == goal.Open || o.IsSuccess() || last.Options.Op.Returns() {
		return nil
	}

	next, err := t.planReturn(last, o)
	if err != nil { // the next check returns the guests
		t.fleet.Log.Warn("records not read at the end of a request", "error", err)
	}
	return next
}

func (t *goalTracker) storeEnd(last request.Stage, o goal.Outcome) error {
	cancelled, err := t.IsCancelled()
	if cancelled || err != nil || !t.IsStored() {
		return err
	}

	g := *t.stored
	if goal.After(o) == goal.Open {
		g = *last.AsGoal()
		g.Since = t.stored.Since
		g.SpecDigest = t.stored.SpecDigest
		g.RestoresVMs = t.stored.RestoresVMs
		g.Obstacle = o.Obstacle
	}
	g.State = goal.After(o)
	if g.State == goal.Failed {
		if err := t.storeFailedGoal(o.Cause()); err != nil {
			return err
		}
	}
	return t.fleet.Store.Goals.Replace(t.life, t.lock.Held(), t.at, t.at, g)
}

// releaseGuests ends the outages of a request that has done all that it could. A guest that the last plan has refused or skipped keeps
// its outage, so that a later check brings the guest back.
func (t *goalTracker) releaseGuests(res engine.Result) {
	onlyLongStepsRan := t.lock.Held() == nil
	if onlyLongStepsRan || res.Stage.Options.Op.Returns() {
		return
	}

	blocked := goal.BlockedGuests(res.Plan)
	all, err := t.fleet.Store.Guests.All(t.life)
	for name, rec := range all {
		isOwed := blocked[name] && rec.IsOutOfService()
		if rec.Outage.Owner == t.id && !isOwed && err == nil {
			_, _, err = t.fleet.Store.Guests.Write(t.life, t.lock.Held(), records.EndOutage(name, t.id))
		}
	}
	if err != nil { // the next check ends the outages
		t.fleet.Log.Warn("outages not ended at the end of a request", "error", err)
	}
}
