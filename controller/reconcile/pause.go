package reconcile

import (
	"context"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// StopForPause cancels the goals that run or wait, and returns them. A run notices that before its next step, even if the pause is
// over by then. An interrupted restore or rename that could resume is only held, because it may have left the cluster down.
func (r *Reconciler) StopForPause(ctx context.Context) (ended []*controllerv1.GoalStatus, err error) {
	set, err := r.fleet.Specs(ctx)
	if err != nil {
		return nil, err
	}
	out, err := readOutages(ctx, r.fleet.Store)
	if err != nil {
		return nil, err
	}

	for _, one := range set.All {
		for _, g := range one.Goals {
			isIdle := r.isIdle(ctx, g.ID)
			returns := findReturns(set, one.Complete, g.ID, out)
			if isHeld := g.Obstacle == "" && !g.IsMaintenance() && isIdle && len(returns) == 0; isHeld {
				continue
			}
			wasStored, err := r.fleet.Store.Goals.Cancel(ctx, one.ID, g.ID)
			if err != nil {
				return nil, err
			}
			if !wasStored {
				continue
			}

			if isIdle && len(returns) > 0 { // otherwise the goal's own run brings the guests back
				r.returnAfterPause(returns, g.ID)
			}

			fix := g.Fix(out.drains)
			if set.HasSeveral() {
				fix = fix.ForSpec(one.Name)
			}
			ended = append(ended, statusOf(g, fix))
		}
	}
	return ended, nil
}
