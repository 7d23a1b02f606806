package request

import (
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/internal/spec"
)

// AsGoal returns the record of the stage and of those that follow, without a state, a time and the Spec's digest.
func (s Stage) AsGoal() *goal.Goal {
	o := s.Options
	g := &goal.Goal{
		ID: s.GoalID, By: s.By, What: s.What, Command: s.Command, Phase: s.Number, AllPhases: s.AllPhases, Confirmed: s.Approval,
		Operation: o.Op, Destroy: o.Destroy, IgnoreBudgets: o.IgnoreBudgets, Delete: o.Delete, NoRestart: o.NoRestart, Prune: o.Prune, Escalate: o.Escalate,
		TakeOver: o.TakeOver,
	}
	for _, sp := range s.Then {
		g.Then = append(g.Then, sp.Name)
	}
	for _, later := range s.Stages {
		g.Stages = append(g.Stages, goal.Stage{Spec: later.Spec.Name, Operation: later.Op})
	}
	return g
}

// StageOf returns the stage that a record describes.
func StageOf(g *goal.Goal, sp *spec.Spec, set *specs.Set) Stage {
	req := Request{
		Spec: sp, AllPhases: g.AllPhases, GoalID: g.ID, By: g.By, What: g.What, Command: g.Command, Stored: g, Continues: true,
		Options: fleet.PlanOptions{
			Op: g.Operation, Destroy: g.Destroy, IgnoreBudgets: g.IgnoreBudgets, Delete: g.Delete, NoRestart: g.NoRestart, Prune: g.Prune, Escalate: g.Escalate,
			TakeOver: g.TakeOver,
		},
	}

	for _, name := range g.Then {
		if one := set.ByName(name); one != nil && one.Complete != nil {
			req.Then = append(req.Then, one.Complete)
		}
	}
	for _, part := range g.Stages {
		if one := set.ByName(part.Spec); one != nil && one.Complete != nil {
			req.Stages = append(req.Stages, plan.Stage{Spec: one.Complete, Op: part.Operation})
		}
	}
	return Stage{Request: req, Number: g.Phase, Approval: g.Confirmed, Resumed: true}
}
