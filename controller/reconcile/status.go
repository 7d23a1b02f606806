package reconcile

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// goalWait says why a goal cannot resume yet.
type goalWait struct{ id, why string }

// GoalStatus returns the status of a Spec's interrupted goal, or nil.
func (r *Reconciler) GoalStatus(one *specs.Spec) *controllerv1.GoalStatus {
	g := one.Goal
	if g == nil {
		return nil
	}
	s := statusOf(g)
	if wait := r.tasksOf(one.ID).goalWaits.Load(); wait != nil && wait.id == g.ID {
		s.Waits = wait.why
	}
	return s
}

// FailedGoalStatus returns the status of a Spec's latest failed goal, or nil.
func FailedGoalStatus(one *specs.Spec, drained map[string]records.Drain) *controllerv1.GoalStatus {
	if len(one.FailedGoals) == 0 {
		return nil
	}
	g := &one.FailedGoals[len(one.FailedGoals)-1]
	s := statusOf(g, g.Fix(drained))
	s.Since = timestamppb.New(g.Failure.At)
	s.Cause = g.Failure.Cause
	s.Run = g.Failure.Run
	return s
}

func statusOf(g *goal.Goal, fixes ...remediation.Fix) *controllerv1.GoalStatus {
	return &controllerv1.GoalStatus{What: g.What, By: g.By, Since: timestamppb.New(g.Since), WaysOut: remediation.ToProtos(fixes)}
}
