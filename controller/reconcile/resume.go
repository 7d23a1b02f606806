package reconcile

import (
	"context"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// ByGoal is the requester, in the audit log, of a run that continues an interrupted goal.
const ByGoal = "goal"

func (r *Reconciler) taskOfGoal(id string) *task {
	t, _ := r.goals.LoadOrStore(id, &task{})
	return t.(*task) //nolint:forcetypeassert // the map holds nothing else
}

// resumeGoal resumes an interrupted goal in the background, as soon as the goal can make progress. Like any later stage,
// it stops before it destroys or interrupts anything that was not confirmed.
func (r *Reconciler) resumeGoal(ctx context.Context, g *goal.Goal, sp *spec.Spec, w fleet.State) (hasStarted bool) {
	t := r.taskOfGoal(g.ID)
	if t.running.Load() || w.Paused != "" || !r.isInterrupted(ctx, w.SpecID(), g.ID) {
		return false
	}

	next := request.StageOf(g, sp, w.Specs.Set)
	next.Options = resumeOptions(next.Options, g, w)
	if g.IsMaintenance() && !r.readyToResume(ctx, t, &next.Request, w) {
		return false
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
	o := goal.Outcome{Crashed: true, Resumed: true, Expired: g.WhyExpired(plan.SpecDigest(sp), untouched, r.fleet.Now())}
	if goal.After(o) != goal.Open {
		r.abandonGoal(ctx, next, o.Expired)
		return false
	}
	if why := goal.Obstacle(p); why != "" && len(p.GetSteps()) == 0 && !p.GetForgetsCluster() {
		r.postponeGoal(ctx, w.SpecID(), g, why)
		return false
	}

	r.start(t, func() time.Duration {
		detached, release, err := r.Detach(ctx, g.ID)
		if err != nil {
			return 0 // it was stopped, or its last run here has not returned yet
		}
		defer release()

		_ = r.runAudited(detached, ByGoal, p, next) // its record and its notification report the result
		return 0
	})
	return true
}

// isInterrupted reports whether a goal is stored although no run works on it. It reads the record last, because a run that has
// ended since the check has removed that record.
func (r *Reconciler) isInterrupted(ctx context.Context, id store.SpecID, goalID string) bool {
	if !r.isIdle(ctx, goalID) {
		return false
	}
	isStored, err := r.fleet.Store.Goals.Has(ctx, id, goalID)
	return err == nil && isStored
}

// postponeGoal records why an interrupted goal cannot resume yet.
func (r *Reconciler) postponeGoal(ctx context.Context, id store.SpecID, g *goal.Goal, why string) {
	if why = human.FirstLine(why); why == g.Obstacle {
		return
	}
	if err := r.fleet.Store.Goals.SetObstacle(ctx, id, g.ID, why); err != nil {
		r.fleet.Log.Warn("obstacle of the goal not stored", "error", err)
	}
}

// readyToResume inspects the machines of an interrupted update or reboot, and reports whether it did. It skips the inspection
// while an installation still runs, and limits its rate, so that a waiting goal does not keep the machines busy.
func (r *Reconciler) readyToResume(ctx context.Context, t *task, req *request.Request, w fleet.State) bool {
	began := r.fleet.Now()
	if len(fleet.StepsInFlight(w.Hosts)) > 0 || !r.isReady(t) {
		return false
	}
	req.AwaitUntil(r.startedAt.Add(r.engine.Timing.HostReboot)) // the controller may have booted with that host
	err := r.planner.Inspect(ctx, req)
	const restsPerWork = 10
	t.after.Store(began.Add(restsPerWork * r.fleet.Now().Sub(began)).UnixNano())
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
