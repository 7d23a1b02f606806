package engine

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// The long steps of a plan come first, and run without the fleet's lock. The run then takes that lock for its other steps, or the
// next stage does, and plans again.

// claimGuests claims the guests that p changes. A test, a backup or a copy of such a guest gives way within seconds. claimGuests waits for
// that, and p is then outdated.
func (sr *stageRun) claimGuests(ctx context.Context, p *homelabv1.Plan) (hasWaited bool, err error) {
	active := sr.recorder.active
	var claims []records.GuestClaim
	claimed := map[string]bool{"": true}
	for _, s := range p.GetSteps() {
		if i := action.Of(s.GetAction()); (i.Check != action.NoCheck || i.Starts || i.Long) && !claimed[s.GetGuest()] {
			claimed[s.GetGuest()] = true
			claims = append(claims, active.claimFor(s))
		}
	}
	if len(claims) == 0 {
		return false, nil
	}
	if err := active.claim(ctx, claims...); err != nil {
		return false, err
	}

	var yielding []records.GuestClaim
	wait.Until(ctx, sr.timing.Poll, sr.timing.GiveWay, func() bool {
		yielding, err = active.findYielding(ctx, claims...)
		yielding = xslices.Without(yielding, func(c records.GuestClaim) bool { return c.Routine })
		hasWaited = hasWaited || len(yielding) > 0
		return len(yielding) == 0
	})
	if len(yielding) > 0 {
		return false, errdefs.Errorf(errdefs.ErrBusy, "%v, and has not given way", yielding[0])
	}
	return hasWaited, err
}

// runUnlocked runs the long steps of p, and then its other steps. It returns the stage that follows, or nil.
func (sr *stageRun) runUnlocked(ctx context.Context, w fleet.State, p *homelabv1.Plan) *request.Stage {
	if sr.fleetLock.Held() != nil {
		sr.markUnlocked(true)
		sr.fleetLock.Release()
	}
	defer sr.copies.end(sr.fleetLock)

	if sr.fence == nil { // without the lock, only steps that give way can run, and their fence merely names the run
		sr.fence = &homelabv1.Fence{Fleet: sr.fleet.Name, Run: sr.recorder.record.GetRun()}
	}

	long := xslices.Filter(p.GetSteps(), action.IsLong)
	sr.openRecords(w)
	sr.setUpSteps(ctx, w, p)
	sr.run.runSteps(ctx, w, long)

	if rest := withoutLongSteps(p); len(rest) > 0 {
		now, err := sr.prepareRest(ctx, w, p, len(long))
		if err == nil {
			return sr.runLocked(sr.uncancellable, now, p) // swapped files need new pods, even after Ctrl-C
		}
		for _, s := range rest {
			sr.progress.reportSkipped(s, err.Error())
		}
	}

	if sr.life.Err() != nil {
		<-ctx.Done() // the steps learn of a shutdown first
	}

	var next *request.Stage
	var interrupted error
	if ctx.Err() == nil {
		next = sr.goal.Advance(sr.result(w, p, sr.progress.hasDoneAll(p)))
	} else if interrupted = sr.interruption(ctx); MayReturn(ctx) {
		next = sr.goal.Cancel(*sr.req)
	}
	if next != nil && !next.Options.Op.BeginsUnlocked() {
		next.Before = &w.Stored
	}
	sr.completeRun(ctx, w, interrupted, next)
	return next
}

// prepareRest takes the fleet's lock after the long steps of p, and returns the present state if p is still its plan.
func (sr *stageRun) prepareRest(ctx context.Context, before fleet.State, p *homelabv1.Plan, longSteps int) (w fleet.State, err error) {
	if len(sr.progress.succeeded) < longSteps {
		return w, errors.New(sr.progress.incompleteReason)
	}
	if err := sr.awaitLock(ctx); err != nil {
		return w, err
	}

	sr.req.Digest = p.GetDigest()
	sr.planning.archivesOf = &before.Stored
	w, again, err := sr.planning.planWhenIdle(ctx)
	if err != nil {
		return w, err
	}
	if again.GetDigest() != p.GetDigest() {
		return w, errors.New(human.Join(": ", "the plan has changed since it was confirmed", cmp.Or(sr.pauseReason(), firstBlocker(again))))
	}
	return w, sr.prepare(sr.uncancellable, w, p)
}

// firstBlocker returns why a plan is refused as a whole, or "".
func firstBlocker(p *homelabv1.Plan) string {
	if blockers := goal.Blockers(p); len(blockers) > 0 {
		return blockers[0].GetText()
	}
	return ""
}

// awaitLock takes the fleet's lock for a run that has begun without it. Newer runs may have held the lock meanwhile, so the fence needs a
// new epoch.
func (sr *stageRun) awaitLock(ctx context.Context) error {
	err := sr.fleetLock.Await(ctx, func() {
		sr.progress.emit(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Text: "another run is in progress"})
	})
	if ctx.Err() != nil {
		return stopReason(ctx)
	}
	if err != nil {
		return err
	}

	sr.markUnlocked(false)
	_, err = sr.fleet.Store.Epoch.Raise(ctx, 0)
	return err
}

func (sr *stageRun) markUnlocked(unlocked bool) {
	if err := sr.recorder.active.change(sr.life, func(a *store.ActiveRun) { a.Unlocked = unlocked }); err != nil {
		sr.fleet.Log.Warn("state of the run not stored", "run", sr.recorder.record.GetRun(), "error", err)
	}
}

// withoutLongSteps returns the other steps of p. They no longer wait for the long steps, which have ended by then.
func withoutLongSteps(p *homelabv1.Plan) []*homelabv1.Step {
	var long []string
	var steps []*homelabv1.Step
	isLong := func(id string) bool { return slices.Contains(long, id) }
	for _, s := range p.GetSteps() {
		switch {
		case action.IsLong(s):
			long = append(long, s.GetId())
		case slices.ContainsFunc(s.GetAfter(), isLong):
			s = proto.CloneOf(s)
			s.After = xslices.Without(s.GetAfter(), isLong)
			steps = append(steps, s)
		default:
			steps = append(steps, s)
		}
	}
	return steps
}

// retakeLock takes the fleet's lock for a later stage. before is the Spec that was stored when the request released that lock. An apply
// that has stored another Spec since has not cancelled the request, which therefore continues with that Spec.
func (sr *stageRun) retakeLock(ctx context.Context, before *spec.Spec) error {
	if err := sr.awaitLock(ctx); err != nil {
		return err
	}
	stored, err := sr.fleet.ReadRecords(ctx, sr.req.Spec)
	if err != nil || stored.LastSpec == nil {
		return err
	}

	isStored := func(sp *spec.Spec) bool { return sp != nil && plan.SpecDigest(sp) == plan.SpecDigest(stored.LastSpec) }
	if !isStored(before) && !isStored(sr.req.Spec) {
		sr.req.UseStoredSpec(stored.LastSpec)
		sr.req.Notes = append(sr.req.Notes, blocker.Warning("another apply has changed the Spec meanwhile, and this command continues with that Spec").Note("", ""))
	}
	return nil
}

// findMoveObstacle returns the work of Proxmox for which a plan leaves a moving guest stopped, or "".
func findMoveObstacle(p *homelabv1.Plan) string {
	if p.GetNext().GetMoving() == "" || len(p.GetSteps()) > 0 {
		return ""
	}
	return busyNote(p)
}

// awaitObstacle waits without the fleet's lock until a move can go on, or must end. w is the state with the obstacle.
func (sr *stageRun) awaitObstacle(ctx context.Context, w fleet.State, obstacle string) error {
	sr.markUnlocked(true)
	sr.fleetLock.Release()
	sr.progress.emit(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Text: obstacle})

	began := sr.fleet.Now()
	for obstacle != "" && sr.pauseReason() == "" && sleep.Idle(ctx, sr.timing.EvidencePoll) {
		if sr.fleet.Now().Sub(began) > goal.ResumeTimeout {
			return errdefs.Errorf(errdefs.ErrBusy, "the move has waited for %s: %s", human.Span(goal.ResumeTimeout), obstacle)
		}
		if now, err := sr.fleet.Observe(ctx, sr.req.Spec, sr.req.Options, false); err == nil {
			obstacle = findMoveObstacle(sr.planner.Make(sr.req.Spec, now))
		}
	}
	return sr.retakeLock(ctx, w.LastSpec)
}
