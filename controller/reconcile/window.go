package reconcile

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// ByWindow is the requester of the runs that update guests in a Spec's window.
const ByWindow = "window"

// UpdateInWindow updates the Spec's guests in the background, once in each of its windows. Of several controllers, the one that gets
// the run lock does.
func (r *Reconciler) UpdateInWindow(ctx context.Context, sp *spec.Spec, w fleet.State) {
	t := &r.tasksOf(w.SpecID()).updating
	own := w.Specs.Own
	_, closes, open := sp.Window.At(r.fleet.Now())
	needsPerson := len(own.FailedGoals) > 0 || own.Recovered || own.Destroyed
	settled := w.Paused == "" && !own.HasUnfinishedWork() && !needsPerson
	if !open || !settled || !r.isReady(t) {
		return
	}

	last, err := r.fleet.Store.Windows.Get(ctx, w.SpecID())
	if err != nil {
		return
	}
	if w.FailedWindow(sp) != 0 || last.Closed.Equal(closes) {
		return
	}
	if fact.IsNo(r.planner.MayUseWindow(sp, w, "")) || !r.isLockFree(ctx) {
		return
	}

	op := &assess.Operation{Kind: assess.OpUpdate, Guests: sp.GuestNames(), Everyone: true, Maintenance: &assess.MaintenanceStage{WindowCloses: closes.UTC()}}
	req := request.Request{Spec: sp, Options: fleet.PlanOptions{Op: op}, Yes: true, GoalID: rand.Text(), By: ByWindow, What: "update", Unattended: true}
	r.start(t, func() time.Duration {
		r.runWindowUpdate(ctx, req)
		if last, _ := r.fleet.Store.Windows.Get(ctx, w.SpecID()); !last.Closed.Equal(closes) {
			return r.engine.Timing.SnapshotRetry // the run could not begin
		}
		return 0
	})
}

// runWindowUpdate inspects the guests, and updates them. The run's record and its notification report the result.
func (r *Reconciler) runWindowUpdate(ctx context.Context, req request.Request) {
	ctx, release, err := r.Detach(ctx, req.GoalID)
	if err != nil {
		return
	}
	defer release()

	req.Options.Inspection, err = r.fleet.Inspect(ctx, fleet.Machines{Guests: req.Options.Op.Guests, Refresh: true})
	if err == nil {
		_ = r.runAudited(ctx, ByWindow, nil, request.Stage{Request: req, Number: 1})
	}
}
