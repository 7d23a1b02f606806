package reconcile

import (
	"context"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/internal/spec"
)

// The requesters of the runs that repair something.
const (
	ByHeal     = "heal"
	BySnippets = "snippets"
)

// Heal starts a run in the background if the Spec says heal: auto and unhealthy guests need steps, or a drain has left
// something to finish.
func (r *Reconciler) Heal(ctx context.Context, sp *spec.Spec, w fleet.State) {
	own := w.Specs.Own
	resumedGoalNeedsLock := slices.ContainsFunc(own.Goals, func(g *goal.Goal) bool { return !g.RestoresVMs && r.taskOfGoal(g.ID).running.Load() })
	if own.MayHeal() && !resumedGoalNeedsLock {
		w.Request = fleet.PlanOptions{Heal: true}
		r.runRepair(ctx, &r.tasksOf(w.SpecID()).healing, ByHeal, r.engine.Timing.HealRetry, sp, w)
	}
}

// GuestsToHeal returns the guests that Heal works on, now or after its pause between two attempts, if the Spec may heal.
func (r *Reconciler) GuestsToHeal(ctx context.Context, sp *spec.Spec, w fleet.State) (guests []string) {
	// The state has the pause from before its observation. A user may have paused and stopped a guest since then.
	if paused, err := r.fleet.PauseReason(ctx); err != nil || paused != "" {
		return nil
	}

	w.Request = fleet.PlanOptions{Heal: true}
	p := r.planner.Make(sp, w)
	if len(p.GetByName()) > 0 {
		return nil
	}

	for _, d := range p.GetDecisions() {
		guests = append(guests, d.GetGuest())
	}
	return guests
}

// PlaceSnippets starts a run in the background if Proxmox has moved a VM away from its cloud-init snippet. That needs
// no heal: auto, because it changes no VM, and because the next boot of the host would leave the guest off.
func (r *Reconciler) PlaceSnippets(ctx context.Context, sp *spec.Spec, w fleet.State) {
	w.Request = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpSnippets}}
	r.runRepair(ctx, &r.tasksOf(w.SpecID()).placing, BySnippets, r.engine.Timing.SnapshotRetry, sp, w)
}

// runRepair runs the plan for the request in w, if it has steps. The run has the same rules and the same lock as any other,
// so of several controllers only one repairs. After a failure it pauses for retry.
func (r *Reconciler) runRepair(ctx context.Context, t *task, by string, retry time.Duration, sp *spec.Spec, w fleet.State) {
	if w.Paused != "" || !r.isReady(t) {
		return
	}

	w.Request.Reserved = request.Request{Unattended: true}.FindReserved(w)
	p := r.planner.Make(sp, w)
	settles := (w.Request.Heal && w.Pods.GetCanSettle()) || w.Request.Op.ReturnsHost()
	if (len(p.GetSteps()) == 0 && !settles) || len(p.GetByName()) > 0 || !r.isLockFree(ctx) {
		return
	}

	r.start(t, func() time.Duration {
		if r.runUnattended(ctx, by, by, sp, p, w.Request) != nil {
			return retry
		}
		return 0
	})
}
