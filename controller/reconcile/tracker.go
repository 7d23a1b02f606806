package reconcile

import (
	"context"
	"errors"
	"reflect"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// goalTracker keeps the record in the store of the goal that holds the run lock. While the lock is free, such a record means that
// its goal was interrupted.
type goalTracker struct {
	fleet     *fleet.Fleet
	life      context.Context
	nextStage func(engine.Result) *request.Stage
	lock      *store.Lock
	// at is the Spec that has the record, or nil if there is none.
	at *store.SpecID
	// waits is true if the goal has done what it could, and stays for what it had to skip.
	waits bool
}

// Begin stores a goal with its approval. Any other run of a person replaces the goal that its Spec had.
func (g *goalTracker) Begin(ctx context.Context, stage request.Stage, w fleet.State, p *homelabv1.Plan) (string, error) {
	switch {
	case stage.IsLater(), stage.Unattended && stage.GoalID == "":
		return "", nil
	case stage.GoalID != "" && (len(p.GetSteps()) > 0 || p.GetNext() != nil):
		stage.Approval = stage.Approved(p)
		stored, err := g.put(ctx, stage)
		if stored || err != nil {
			return "", err
		}
	}
	if own := w.Specs.Own; own.Goal != nil {
		return "this run replaces the interrupted " + own.Goal.What, g.fleet.Store.Goals.Forget(ctx, g.lock, own.ID)
	}
	return "", nil
}

// IsStored reports whether the store has the goal.
func (g *goalTracker) IsStored() bool { return g.at != nil }

// Advance stores and returns the stage that follows a run.
func (g *goalTracker) Advance(res engine.Result) *request.Stage {
	next := g.nextStage(res)
	if g.at == nil {
		return next
	}
	// After a power cut, hosts come back one by one. Nobody is there to run the command again.
	sum := res.Summary
	onlySkipped := sum.GetSkipped() > 0 && sum.GetFailed()+sum.GetRefused() == 0 && !res.Paused
	if op := res.Stage.Options.Op; op != nil && op.Upkeep != nil {
		onlySkipped = onlySkipped && len(goal.Blockers(res.Plan)) > 0
	}
	g.waits = next == nil && res.Stage.Stored != nil && onlySkipped
	toStore := next
	if g.waits {
		toStore = &res.Stage
		toStore.Approval = goal.Remaining(res.Stage.Approved(res.Plan), res.Succeeded)
	}
	if toStore == nil {
		return nil
	}
	if _, err := g.put(g.life, *toStore); err != nil {
		g.fleet.Log.Warn("goal not stored", "error", err)
	}
	return next
}

// put stores a stage, and reports whether it has. It does not if the stage's Spec is not the stored one, or if it is too large.
// Such a goal runs all the same, and a person must continue it.
func (g *goalTracker) put(ctx context.Context, p request.Stage) (bool, error) {
	set, err := g.fleet.Specs(ctx)
	if err != nil {
		return false, err
	}
	one, digest := set.Named(p.Spec.Name), plan.SpecDigest(p.Spec)
	if one == nil || one.Complete == nil || plan.SpecDigest(one.Complete) != digest {
		return false, nil
	}
	o := p.Options
	record := goal.Goal{
		ID: p.GoalID, By: p.By, What: p.What, Part: p.Number, Since: g.fleet.Now().UTC(), SpecDigest: digest, AllParts: p.AllParts,
		Operation: o.Op, Destroy: o.Destroy, IgnoreBudgets: o.IgnoreBudgets, Delete: o.Delete, NoRestart: o.NoRestart, Prune: o.Prune, Escalate: o.Escalate,
		Confirmed: p.Approval,
	}
	if g.waits && one.Goal != nil {
		record.Since = one.Goal.Since
	}
	for _, sp := range p.Then {
		record.Then = append(record.Then, sp.Name)
	}
	for _, part := range p.Stages {
		record.Stages = append(record.Stages, goal.Stage{Spec: part.Spec.Name, Operation: part.Op})
	}
	if g.at != nil && *g.at != one.ID {
		if err := g.fleet.Store.Goals.Forget(ctx, g.lock, *g.at); err != nil {
			return false, err
		}
	}
	if err := g.fleet.Store.Goals.Put(ctx, g.lock, one.ID, record); err != nil {
		if errors.Is(err, errdefs.ErrInvalid) {
			err = nil
		}
		return false, err
	}
	g.at = &one.ID
	return true, nil
}

// claim takes over the record of an interrupted goal, unless another run has ended or replaced it.
func (g *goalTracker) claim(ctx context.Context, req request.Request) error {
	set, err := g.fleet.Specs(ctx)
	if err != nil {
		return err
	}
	one := set.Named(req.Spec.Name)
	if one == nil || one.Goal == nil || !reflect.DeepEqual(one.Goal, req.Stored) {
		return errdefs.Errorf(errdefs.ErrBusy, "nothing was done: another run has ended this goal")
	}
	g.at = &one.ID
	return nil
}

// end removes the record, unless the goal waits, or was interrupted by something else than a person.
func (g *goalTracker) end(ctx context.Context) {
	cause := context.Cause(ctx)
	interrupted := errors.Is(cause, engine.ErrShutdown) || errors.Is(cause, store.ErrLockLost) || g.life.Err() != nil
	if g.at == nil || g.waits || interrupted {
		return
	}
	if err := g.fleet.Store.Goals.Forget(context.WithoutCancel(ctx), g.lock, *g.at); err != nil {
		g.fleet.Log.Warn("end of the goal not stored", "error", err)
	}
}
