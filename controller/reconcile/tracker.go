package reconcile

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// goalTracker follows a request, and keeps its record if it is a goal.
type goalTracker struct {
	id        string // of the request
	fleet     *fleet.Fleet
	life      context.Context
	nextStage func(engine.Result) *request.Stage
	lock      *fleetLock

	stored  *goal.Goal     // nil if the request has no record
	at      store.SpecID   // the Spec that has the record
	visited []store.SpecID // the Specs of all stages so far
	// first is what a person has asked for; nil for an unattended request.
	first *goal.Goal
	// hasEnded is true once the request only returns its guests.
	hasEnded bool
}

// Begin stores a goal with its approval. A person's command first cancels the unfinished goals that it is about.
func (t *goalTracker) Begin(ctx context.Context, stage request.Stage, w fleet.State, p *homelabv1.Plan) error {
	t.visited = append(t.visited, w.SpecID())
	if err := t.takeOverMove(ctx, w.Guests[p.GetNext().GetMoving()]); err != nil {
		return err
	}

	switch {
	case stage.IsLater() && t.IsStored() && slices.ContainsFunc(p.GetSteps(), action.IsLong):
		return t.storeStage(ctx, stage, p)
	case stage.IsLater():
		return nil
	}

	for _, g := range stage.FindCancelled(w) {
		if _, err := t.fleet.Store.Goals.Cancel(ctx, w.SpecID(), g.ID); err != nil {
			return err
		}
	}
	if stage.GoalID == "" || (len(p.GetSteps()) == 0 && p.GetNext() == nil) {
		return nil
	}
	stage.Approval = stage.Approved(p)
	return t.storeStage(ctx, stage, p)
}

// takeOverMove makes the request the owner of a guest whose move another request has begun.
func (t *goalTracker) takeOverMove(ctx context.Context, rec records.Guest) error {
	if !rec.IsStoppedForMove() || rec.Outage.Owner == t.id {
		return nil
	}
	_, _, err := t.fleet.Store.Guests.Write(ctx, t.lock.Held(), records.TakeOverStop(rec.Name, t.id, t.fleet.Now()))
	return err
}

// IsStored reports whether the goal has got a record.
func (t *goalTracker) IsStored() bool { return t.stored != nil }

// IsCancelled reports whether a pause or another command, at any controller, has removed the goal's record.
func (t *goalTracker) IsCancelled() (bool, error) {
	if !t.IsStored() {
		return false, nil
	}
	has, err := t.fleet.Store.Goals.Has(t.life, t.at, t.stored.ID)
	return err == nil && !has, err
}

// Advance stores and returns the stage that follows a run.
func (t *goalTracker) Advance(res engine.Result) *request.Stage {
	next := t.nextStage(res)
	switch {
	case t.hasEnded:
	case next == nil:
		o := t.judgeRun(res)
		if o.IsSuccess() && t.first != nil {
			t.dismissSupersededGoals(res.State.Specs.Set)
		}
		res.Stage.Approval = goal.RemainingApproval(res.Stage.Approval, res.Succeeded)
		next = t.end(res.Stage, o)
		if o.IsSuccess() {
			t.releaseGuests(res)
		}
	case t.IsStored():
		if err := t.storeStage(t.life, *next, nil); err != nil {
			t.fleet.Log.Warn("goal not stored", "error", err)
		}
	}
	return next
}

// Cancel returns the stage that follows a run which its caller has cancelled.
func (t *goalTracker) Cancel(last request.Stage) *request.Stage {
	return t.end(last, goal.Outcome{Cancelled: true})
}

// storeStage stores a stage, unless its Spec is not the stored one, or it is too large. Such a goal runs all the same, and a person must
// continue it. p is the stage's plan, or nil if it has none yet.
func (t *goalTracker) storeStage(ctx context.Context, stage request.Stage, p *homelabv1.Plan) error {
	set, err := t.fleet.Specs(ctx)
	if err != nil {
		return err
	}

	g := *stage.AsGoal()
	g.Since = t.fleet.Now().UTC()
	g.SpecDigest = plan.SpecDigest(stage.Spec)
	g.RestoresVMs = len(action.RestoredGuests(p)) > 0 || p.GetNext().GetMoving() != "" || stage.Earlier.GetNext().GetMoving() != ""
	one := set.ByName(stage.Spec.Name)
	if one == nil || one.Complete == nil || plan.SpecDigest(one.Complete) != g.SpecDigest {
		return nil
	}

	if t.IsStored() {
		err = t.fleet.Store.Goals.Replace(ctx, t.lock.Held(), t.at, one.ID, g)
	} else {
		err = t.fleet.Store.Goals.Put(ctx, t.lock.Held(), one.ID, g)
	}
	if errors.Is(err, errdefs.ErrInvalid) {
		return nil
	}
	if err == nil {
		t.stored = &g
		t.at = one.ID
	}
	return err
}

// claimInterruptedGoal takes over the record of an interrupted goal, unless another run has ended it.
func (t *goalTracker) claimInterruptedGoal(ctx context.Context, req request.Request) error {
	set, err := t.fleet.Specs(ctx)
	if err != nil {
		return err
	}
	one := set.ByName(req.Spec.Name)
	if one == nil || !reflect.DeepEqual(one.Goal(req.GoalID), req.Stored) {
		return errdefs.Errorf(errdefs.ErrBusy, "nothing was done: another run has cancelled this command")
	}
	t.stored = new(*req.Stored)
	t.stored.Obstacle = ""
	t.at = one.ID
	return t.fleet.Store.Goals.Replace(ctx, t.lock.Held(), t.at, t.at, *t.stored)
}
