package reconcile

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/internal/text/human"
)

// maxFailedGoals is how many failed goals a Spec keeps.
const maxFailedGoals = 4

// storeFailedGoal adds the goal to the failed goals of its Spec, and replaces those whose work it includes.
func (t *goalTracker) storeFailedGoal(cause string) error {
	failed := *t.stored
	failed.State = goal.Failed
	failed.Confirmed = nil
	failed.Failure = &goal.Failure{At: t.fleet.Now().UTC(), Cause: human.FirstLine(cause)} // further lines may be a guest's output
	if runs, _ := t.fleet.Store.Runs.LatestOfGoal(t.life, failed.ID); len(runs) > 0 {
		failed.Failure.Run = runs[0].GetRun()
	}

	return t.fleet.Store.Goals.ChangeFailed(t.life, t.at, func(all []goal.Goal) []goal.Goal {
		all = slices.DeleteFunc(all, func(g goal.Goal) bool { return g.IsSupersededBy(&failed, true) })
		all = append(all, failed)
		return all[max(0, len(all)-maxFailedGoals):]
	})
}

// dismissSupersededGoals removes the failed goals whose work a person's request has done.
func (t *goalTracker) dismissSupersededGoals(set *specs.Set) {
	for _, one := range set.All {
		settled := func(g goal.Goal) bool { return g.IsSupersededBy(t.first, slices.Contains(t.visited, one.ID)) }
		if err := dismissGoalsOfSpec(t.life, t.fleet, one, settled); err != nil {
			t.fleet.Log.Warn("failed goals not dismissed", "error", err)
		}
	}
}

// DismissFailedGoals forgets all failed goals, and returns their descriptions. What they have left on machines stays a problem.
func (r *Reconciler) DismissFailedGoals(ctx context.Context) (dismissed []string, err error) {
	set, err := r.fleet.Specs(ctx)
	if err != nil {
		return nil, err
	}

	for _, one := range set.All {
		ids := map[string]bool{}
		for _, g := range one.FailedGoals {
			ids[g.ID] = true
			dismissed = append(dismissed, g.What)
		}
		if err := dismissGoalsOfSpec(ctx, r.fleet, one, func(g goal.Goal) bool { return ids[g.ID] }); err != nil {
			return nil, err
		}
	}
	return dismissed, nil
}

// dismissGoalsOfSpec dismisses the failed goals of a Spec that match.
func dismissGoalsOfSpec(ctx context.Context, f *fleet.Fleet, one *specs.Spec, match func(goal.Goal) bool) error {
	if !slices.ContainsFunc(one.FailedGoals, match) {
		return nil
	}
	return f.Store.Goals.ChangeFailed(ctx, one.ID, func(all []goal.Goal) []goal.Goal { return slices.DeleteFunc(all, match) })
}
