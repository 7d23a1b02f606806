package reconcile

import (
	"cmp"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// GoalStatus returns the status of an interrupted goal. paused is why all changes are paused, or "".
func GoalStatus(g *goal.Goal, paused string) *controllerv1.GoalStatus {
	s := statusOf(g)
	s.Waits = cmp.Or(paused, g.Obstacle)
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
