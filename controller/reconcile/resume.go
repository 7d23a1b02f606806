package reconcile

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// ByGoal is the requester, in the audit log, of a run that continues an interrupted goal.
const ByGoal = "goal"

// goalWait says why a goal does not go on yet.
type goalWait struct{ id, why string }

// GoalStatus returns the status of a Spec's interrupted goal, or nil.
func (r *Reconciler) GoalStatus(one *specs.Spec) *controllerv1.GoalStatus {
	g := one.Goal
	if g == nil {
		return nil
	}
	s := &controllerv1.GoalStatus{What: g.What, By: g.By, Since: timestamppb.New(g.Since)}
	if wait := r.tasksOf(one.ID).goalWaits.Load(); wait != nil && wait.id == g.ID {
		s.Waits = wait.why
	}
	return s
}

// resume goes on with a Spec's interrupted goal in the background, as soon as that can make progress. Like any later stage, it
// stops before it destroys or interrupts anything that was not confirmed.
func (r *Reconciler) resume(ctx context.Context, sp *spec.Spec, w fleet.State) {
	g, u := w.Specs.Own.Goal, r.tasksOf(w.SpecID())
	if g == nil || u.resuming.running.Load() || !r.lockIsFree(ctx) {
		return
	}
	next := storedStage(g, sp, w.Specs.Set)
	next.Options = onceOnly(next.Options, g, w)
	upkeep := g.Operation != nil && g.Operation.Upkeep != nil
	if upkeep && !r.readyToResume(ctx, &next.Request, w) {
		return
	}
	w.Request = next.Options
	p := r.planner.Make(sp, w)
	if upkeep {
		p.Notes = goal.Blockers(p)
	}
	if next.Is(assess.OpRestore, assess.OpForgetCluster) && !p.GetForgetsCluster() && len(goal.BlockedGuests(p)) == 0 { // the old cluster has ended
		next.Request, _ = next.Next(p)
		next.Number, w.Request = next.Number+1, next.Options
		p = r.planner.Make(sp, w)
	}
	untouched := p.GetForgetsCluster() && w.Specs.Own.GivenUpFor == "" && fact.IsYes(assess.ClusterOf(r.fleet.Want(sp, w), fleet.Seen(sp, w)).API)
	if why := g.WhyExpired(plan.SpecDigest(sp), untouched, r.fleet.Now()); why != "" {
		r.giveUpGoal(ctx, next, why)
		return
	}
	why := w.Paused
	if len(p.GetSteps()) == 0 && !p.GetForgetsCluster() {
		why = cmp.Or(why, goal.Obstacle(p))
	}
	if u.goalWaits.Store(&goalWait{g.ID, why}); why != "" {
		return
	}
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

// readyToResume inspects the machines of an interrupted update or reboot, and reports whether it has. It does not while an
// install still runs, or so often that a goal which waits would keep the machines busy.
func (r *Reconciler) readyToResume(ctx context.Context, req *request.Request, w fleet.State) bool {
	u, began := &r.tasksOf(w.SpecID()).resuming, r.fleet.Now()
	if len(fleet.StepsInFlight(w.Hosts)) > 0 || began.UnixNano() < u.after.Load() {
		return false
	}
	req.AwaitUntil(r.born.Add(r.engine.Timing.HostReboot)) // the controller may have booted with that host
	err := r.planner.Inspect(ctx, req, r.engine.Timing.Poll, r.engine.Timing.HostGone)
	const restsPerWork = 10
	u.after.Store(began.Add(restsPerWork * r.fleet.Now().Sub(began)).UnixNano())
	return err == nil
}

// storedStage returns the stage that a record describes.
func storedStage(g *goal.Goal, sp *spec.Spec, set *specs.Set) request.Stage {
	req := request.Request{
		Spec: sp, AllParts: g.AllParts, GoalID: g.ID, By: g.By, What: g.What, Stored: g, Continues: true,
		Options: fleet.Request{
			Op: g.Operation, Destroy: g.Destroy, IgnoreBudgets: g.IgnoreBudgets, Delete: g.Delete, NoRestart: g.NoRestart, Prune: g.Prune, Escalate: g.Escalate,
		},
	}
	for _, name := range g.Then {
		if one := set.Named(name); one != nil && one.Complete != nil {
			req.Then = append(req.Then, one.Complete)
		}
	}
	for _, part := range g.Stages {
		if one := set.Named(part.Spec); one != nil && one.Complete != nil {
			req.Stages = append(req.Stages, plan.Part{Spec: one.Complete, Op: part.Operation})
		}
	}
	return request.Stage{Request: req, Number: g.Part, Approval: g.Confirmed, Resumed: true}
}

// giveUpGoal ends a goal with a run that says why.
func (r *Reconciler) giveUpGoal(ctx context.Context, p request.Stage, why string) {
	p.Expired = why
	_ = r.runAudited(context.WithoutCancel(ctx), ByGoal, nil, p)
}

// onceOnly returns the options with which an interrupted goal goes on. The recreation of the only server is a goal, and must
// not replace the VM that it has created.
func onceOnly(o fleet.Request, g *goal.Goal, w fleet.State) fleet.Request {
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
	o.Op, o.Destroy = new(*o.Op), nil
	o.Op.Finishes = true
	return o
}
