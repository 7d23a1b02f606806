package reconcile

import (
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
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/human"
)

// goalTracker follows a request, and keeps its record if it is a goal.
type goalTracker struct {
	id            string // of the request
	fleet         *fleet.Fleet
	life          context.Context
	nextStage     func(engine.Result) *request.Stage
	lock          *fleetLock
	rebootTimeout time.Duration // Timing.HostReboot

	stored  *goal.Goal     // nil if the request has no record
	at      store.SpecID   // the Spec that has the record
	visited []store.SpecID // the Specs of all stages so far
	last    *engine.Result // nil until the last stage has run
	// rollsBack is true once the goal has failed or was cancelled, and only starts the guests that it had stopped.
	rollsBack bool
}

// Begin stores a goal with its approval. A person's command first cancels the unfinished goals that it is about.
func (t *goalTracker) Begin(ctx context.Context, stage request.Stage, w fleet.State, p *homelabv1.Plan) (string, error) {
	own := w.Specs.Own
	t.visited = append(t.visited, own.ID)
	if err := t.takeOverMove(ctx, w.Guests[p.GetNext().GetMoving()]); err != nil {
		return "", err
	}

	switch {
	case stage.IsLater() && t.IsStored() && slices.ContainsFunc(p.GetSteps(), action.IsLong):
		return "", t.storeStage(ctx, stage, p)
	case stage.IsLater(), stage.Unattended && stage.GoalID == "":
		return "", nil
	}

	remark, err := t.cancelGoals(ctx, stage, w, p)
	if err == nil && stage.GoalID != "" && (len(p.GetSteps()) > 0 || p.GetNext() != nil) {
		stage.Approval = stage.Approved(p)
		err = t.storeStage(ctx, stage, p)
	}
	return remark, err
}

// takeOverMove makes the request the owner of a guest whose move another request has begun.
func (t *goalTracker) takeOverMove(ctx context.Context, rec records.Guest) error {
	if !rec.IsStoppedForMove() || rec.Outage.Owner == t.id {
		return nil
	}
	_, _, err := t.fleet.Store.Guests.Write(ctx, t.lock.Held(), records.TakeOverStop(rec.Name, t.id, t.fleet.Now()))
	return err
}

// cancelGoals cancels the unfinished goals of the Spec that a person's command is about, or whose work it includes. It returns a remark that
// names them.
func (t *goalTracker) cancelGoals(ctx context.Context, stage request.Stage, w fleet.State, p *homelabv1.Plan) (remark string, err error) {
	hasLongStep := slices.ContainsFunc(w.Claims, func(c records.GuestClaim) bool {
		return c.Action == homelabv1.Action_ACTION_RESTORE_VM || (c.IsLong() && w.Guests[c.Guest].IsStoppedForMove())
	})

	later := stage.AsGoal()
	var cancelled []string
	for _, g := range w.Specs.Own.Goals {
		changesSpec := stage.StoresSpec(p) && plan.SpecDigest(stage.Spec) != g.SpecDigest
		isIncluded := (changesSpec || g.IsSupersededBy(later, true)) && (!g.RestoresVMs || !hasLongStep)
		if !isIncluded && !g.IsCancelledBy(later, guestsOwnedBy(g.ID, w.Guests)) {
			continue
		}

		ended := goal.Next(*g, goal.Event{Kind: goal.Stop}, t.fleet.Now())
		if err := t.fleet.Store.Goals.Put(ctx, t.lock.Held(), w.SpecID(), ended); err != nil {
			return "", err
		}
		cancelled = append(cancelled, g.What)
	}

	if len(cancelled) == 0 {
		return "", nil
	}
	return "this run cancels the unfinished " + human.Enumerate(cancelled), nil
}

// guestsOwnedBy returns the guests that a request has taken out of service.
func guestsOwnedBy(id string, all map[string]records.Guest) (names []string) {
	for name, rec := range all {
		if rec.Outage.Owner == id {
			names = append(names, name)
		}
	}
	return names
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
	if next == nil {
		t.last = &res
		if res.Stopped != "" {
			return t.rollBackStopped(res.Stage)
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
	t.stored = new(goal.Next(*req.Stored, goal.Event{Kind: goal.Start}, t.fleet.Now()))
	t.at = one.ID
	return t.fleet.Store.Goals.Replace(ctx, t.lock.Held(), t.at, t.at, *t.stored)
}
