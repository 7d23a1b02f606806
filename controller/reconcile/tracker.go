package reconcile

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// goalTracker follows a request, and keeps its record if it is a goal.
type goalTracker struct {
	fleet         *fleet.Fleet
	life          context.Context
	nextStage     func(engine.Result) *request.Stage
	lock          *fleetLock
	rebootTimeout time.Duration // Timing.HostReboot

	stored  *goal.Goal     // nil if the request has no record
	at      store.SpecID   // the Spec that has the record
	visited []store.SpecID // the Specs of all stages so far
	last    *engine.Result // nil until the last stage has run
	moving  string         // the guest that is down for its move
	// rollsBack is true once the goal has failed or was cancelled, and only starts the guests that it had stopped.
	rollsBack bool
}

// Begin stores a goal with its approval. Any other run of a person replaces the unfinished goal of its Spec.
func (t *goalTracker) Begin(ctx context.Context, stage request.Stage, w fleet.State, p *homelabv1.Plan) (string, error) {
	own := w.Specs.Own
	t.visited = append(t.visited, own.ID)
	t.moving = cmp.Or(p.GetNext().GetMoving(), t.moving)
	switch {
	case stage.IsLater() && t.IsStored() && slices.ContainsFunc(p.GetSteps(), action.IsLong):
		return "", t.storeStage(ctx, stage, p)
	case stage.IsLater(), stage.Unattended && stage.GoalID == "":
		return "", nil
	case stage.GoalID != "" && (len(p.GetSteps()) > 0 || p.GetNext() != nil):
		stage.Approval = stage.Approved(p)
		if err := t.storeStage(ctx, stage, p); err != nil || t.IsStored() {
			return "", err
		}
	}

	restoreGoesOn := slices.ContainsFunc(w.Claims, func(c records.GuestClaim) bool {
		return c.Action == homelabv1.Action_ACTION_RESTORE_VM || (c.IsLong() && w.Guests[c.Guest].IsStoppedForMove())
	})
	if own.Goal == nil || (own.Goal.RestoresVMs && restoreGoesOn) {
		return "", nil
	}
	replaced := goal.Next(*own.Goal, goal.Event{Kind: goal.Stop}, t.fleet.Now())
	return "this run replaces the interrupted " + replaced.What, t.fleet.Store.Goals.Put(ctx, t.lock.Held(), own.ID, replaced)
}

// IsStored reports whether the goal has got a record.
func (t *goalTracker) IsStored() bool { return t.stored != nil }

// IsCancelled reports whether a pause, at any controller, has removed the goal's record. During long steps, another goal may replace it too.
func (t *goalTracker) IsCancelled() (bool, error) {
	if !t.IsStored() {
		return false, nil
	}
	if !t.lock.wasReleased {
		has, err := t.fleet.Store.Goals.Has(t.life, t.at)
		return err == nil && !has, err
	}

	set, err := t.fleet.Specs(t.life)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(set.All, func(one *specs.Spec) bool { return one.Goal != nil && one.Goal.ID == t.stored.ID }), nil
}

// Advance stores and returns the stage that follows a run.
func (t *goalTracker) Advance(res engine.Result) *request.Stage {
	startsMoved := func(s *homelabv1.Step) bool {
		return s.GetAction() == homelabv1.Action_ACTION_START && s.GetGuest() == t.moving
	}
	if slices.ContainsFunc(res.Succeeded, startsMoved) {
		t.moving = ""
	}

	next := t.nextStage(res)
	if next == nil {
		t.last = &res
		if res.Stopped != "" {
			return nil
		}
		return t.rollBack(res.Stage, res.Stage.AsGoal().JudgeOutcome(res.Outcome))
	}

	if !t.IsStored() {
		return next
	}
	if err := t.storeStage(t.life, *next, nil); err != nil {
		t.fleet.Log.Warn("goal not stored", "error", err)
	}
	return next
}

// storeStage stores a stage, unless its Spec is not the stored one, or it is too large. Such a goal runs all the same, and a person must
// continue it. p is the stage's plan, or nil if it has none yet.
func (t *goalTracker) storeStage(ctx context.Context, stage request.Stage, p *homelabv1.Plan) error {
	set, err := t.fleet.Specs(ctx)
	if err != nil {
		return err
	}

	g := goal.Next(*stage.AsGoal(), goal.Event{Kind: goal.Start}, t.fleet.Now())
	g.Since = t.fleet.Now().UTC()
	g.SpecDigest = plan.SpecDigest(stage.Spec)
	g.RestoresVMs = len(action.RestoredGuests(p)) > 0 || (action.MovesGuests(p) && slices.ContainsFunc(p.GetSteps(), action.IsLong))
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

// claimInterruptedGoal takes over the record of an interrupted goal, unless another run has ended or replaced it.
func (t *goalTracker) claimInterruptedGoal(ctx context.Context, req request.Request) error {
	set, err := t.fleet.Specs(ctx)
	if err != nil {
		return err
	}
	one := set.ByName(req.Spec.Name)
	if one == nil || one.Goal == nil || !reflect.DeepEqual(one.Goal, req.Stored) {
		return errdefs.Errorf(errdefs.ErrBusy, "nothing was done: another run has cancelled this command")
	}
	t.stored = new(goal.Next(*one.Goal, goal.Event{Kind: goal.Start}, t.fleet.Now()))
	t.at = one.ID
	return t.fleet.Store.Goals.Replace(ctx, t.lock.Held(), t.at, t.at, *t.stored)
}
