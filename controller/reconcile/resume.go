package reconcile

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// ByGoal is the requester, in the audit log, of a run that continues an interrupted goal.
const ByGoal = "goal"

// resumeGoal resumes a Spec's interrupted goal in the background, as soon as the goal can make progress. Like any later stage,
// it stops before it destroys or interrupts anything that was not confirmed.
func (r *Reconciler) resumeGoal(ctx context.Context, sp *spec.Spec, w fleet.State) {
	g := w.Specs.Own.Goal
	u := r.tasksOf(w.SpecID())
	if g == nil || u.resuming.running.Load() || !r.isIdle(ctx, g.ID) {
		return
	}
	if w.Paused != "" {
		r.postponeGoal(ctx, w.Specs.Own, goal.Hold, w.Paused)
		return
	}

	next := request.StageOf(g, sp, w.Specs.Set)
	next.Options = resumeOptions(next.Options, g, w)
	if g.IsMaintenance() && !r.readyToResume(ctx, &next.Request, w) {
		return
	}

	w.Request = next.Options
	p := r.planner.Make(sp, w)
	if g.IsMaintenance() {
		p.Notes = goal.Blockers(p)
	}
	oldClusterEnded := next.Is(assess.OpRestore, assess.OpForgetCluster) && !p.GetForgetsCluster() && len(goal.BlockedGuests(p)) == 0
	if oldClusterEnded {
		next.Request, _ = next.Next(p)
		next.Number++
		w.Request = next.Options
		p = r.planner.Make(sp, w)
	}

	untouched := false
	if p.GetForgetsCluster() && w.Specs.Own.DiscardedFor == "" {
		cluster := assess.ClusterOf(r.fleet.Desired(sp, w), fleet.Observed(sp, w))
		untouched = fact.IsYes(cluster.API)
	}
	if why := g.WhyExpired(plan.SpecDigest(sp), untouched, r.fleet.Now()); why != "" {
		r.abandonGoal(ctx, next, why)
		return
	}
	if why := goal.Obstacle(p); why != "" && len(p.GetSteps()) == 0 && !p.GetForgetsCluster() {
		r.postponeGoal(ctx, w.Specs.Own, goal.Block, why)
		return
	}

	u.goalWaits.Store(nil)
	detached, release, err := r.Detach(ctx, g.ID)
	if err != nil {
		return // it was stopped, or its last run here has not returned yet
	}

	u.resuming.running.Store(true)
	r.runs.Go(func() {
		defer u.resuming.running.Store(false)
		defer release()
		_ = r.runAudited(detached, ByGoal, p, next) // its record and its notification report the result
	})
}

// postponeGoal records why a Spec's interrupted goal cannot resume yet.
func (r *Reconciler) postponeGoal(ctx context.Context, one *specs.Spec, kind goal.EventKind, why string) {
	r.tasksOf(one.ID).goalWaits.Store(&goalWait{one.Goal.ID, why})
	if _, _, err := r.fleet.Store.Goals.ApplyEvent(ctx, one.ID, one.Goal.ID, goal.Event{Kind: kind}, r.fleet.Now()); err != nil {
		r.fleet.Log.Warn("state of the goal not stored", "error", err)
	}
}

// readyToResume inspects the machines of an interrupted update or reboot, and reports whether it did. It skips the inspection
// while an installation still runs, and limits its rate, so that a waiting goal does not keep the machines busy.
func (r *Reconciler) readyToResume(ctx context.Context, req *request.Request, w fleet.State) bool {
	u := &r.tasksOf(w.SpecID()).resuming
	began := r.fleet.Now()
	if len(fleet.StepsInFlight(w.Hosts)) > 0 || began.UnixNano() < u.after.Load() {
		return false
	}
	req.AwaitUntil(r.startedAt.Add(r.engine.Timing.HostReboot)) // the controller may have booted with that host
	err := r.planner.Inspect(ctx, req)
	const restsPerWork = 10
	u.after.Store(began.Add(restsPerWork * r.fleet.Now().Sub(began)).UnixNano())
	return err == nil
}

// abandonGoal ends a goal with a run that says why.
func (r *Reconciler) abandonGoal(ctx context.Context, p request.Stage, why string) {
	p.Expired = why
	_ = r.runAudited(context.WithoutCancel(ctx), ByGoal, nil, p)
}

// resumeOptions returns the options with which an interrupted goal resumes. The recreation of the only server is a goal, and
// must not replace the VM that it has created.
func resumeOptions(o fleet.PlanOptions, g *goal.Goal, w fleet.State) fleet.PlanOptions {
	stillThere := func(s *homelabv1.Step) bool {
		return s.GetAction() == homelabv1.Action_ACTION_DESTROY && s.GetGeneration() == w.Guests[s.GetGuest()].Generation
	}
	if !o.Op.Is(assess.OpRecreate) || slices.ContainsFunc(g.Confirmed.GetPreview().GetSteps(), stillThere) {
		return o
	}
	postponed := slices.Contains(g.Confirmed.GetRecreates(), o.Op.Guest)
	if postponed && w.Guests[o.Op.Guest].Began.Before(g.Since) {
		return o
	}
	o.Op = new(*o.Op)
	o.Destroy = nil
	o.Op.Finishes = true
	return o
}
