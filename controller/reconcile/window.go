package reconcile

import (
	"context"
	"crypto/rand"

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
	u := &r.tasksOf(w.SpecID()).updating
	own := w.Specs.Own
	_, closes, open := sp.Window.At(r.fleet.Now())
	needsPerson := len(own.FailedGoals) > 0 || own.Recovered || own.Destroyed
	settled := w.Paused == "" && !own.HasUnfinishedWork() && !needsPerson
	if !open || !settled || u.running.Load() || r.fleet.Now().UnixNano() < u.after.Load() {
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
	u.running.Store(true)
	r.runs.Go(func() {
		defer u.running.Store(false)
		defer func() { // a run that could not begin is tried again later
			if last, _ := r.fleet.Store.Windows.Get(ctx, w.SpecID()); !last.Closed.Equal(closes) {
				u.after.Store(r.fleet.Now().Add(r.engine.Timing.SnapshotRetry).UnixNano())
			}
		}()

		ctx, release, err := r.Detach(ctx, req.GoalID)
		if err != nil {
			return
		}
		defer release()
		if req.Options.Inspection, err = r.fleet.Inspect(ctx, fleet.Machines{Guests: op.Guests, Refresh: true}); err == nil {
			_ = r.runAudited(ctx, ByWindow, nil, request.Stage{Request: req, Number: 1}) // its record and its notification report the result
		}
	})
}
