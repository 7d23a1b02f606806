package reconcile

import (
	"context"

	"github.com/homeiac/homelab/controller/goal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// StopForPause cancels the goals that run or wait, and returns them. A run notices that before its next step, even if the pause is
// over by then. An interrupted restore or rename that could resume is only paused, because it may have left the cluster down.
func (r *Reconciler) StopForPause(ctx context.Context) (ended []*controllerv1.GoalStatus, err error) {
	set, err := r.fleet.Specs(ctx)
	if err != nil {
		return nil, err
	}
	drained, err := r.fleet.Store.Drains.All(ctx)
	if err != nil {
		return nil, err
	}
	guests, err := r.fleet.Store.Guests.All(ctx)
	if err != nil {
		return nil, err
	}

	for _, one := range set.All {
		for _, g := range one.Goals {
			isIdle := r.isIdle(ctx, g.ID)
			hasOutage := len(guestsOwnedBy(g.ID, guests)) > 0
			event := goal.Event{Kind: goal.Stop}
			if g.State != goal.Waiting && !g.IsMaintenance() && isIdle && !hasOutage {
				event.Kind = goal.Hold
			}
			after, _, err := r.fleet.Store.Goals.ApplyEvent(ctx, one.ID, g.ID, event, r.fleet.Now())
			if err != nil {
				return nil, err
			}
			if after.State != goal.Cancelled {
				continue
			}

			if isIdle && hasOutage { // otherwise the goal's own run brings the guests back
				r.returnAfterPause(one.Complete, g.ID)
			}

			fix := after.Fix(drained)
			if set.HasSeveral() {
				fix = fix.ForSpec(one.Name)
			}
			ended = append(ended, statusOf(&after, fix))
		}
	}
	return ended, nil
}
