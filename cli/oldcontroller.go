// This file exists only for controllers that do not carry goals (PlanResponse.carries_goals is unset). Such a
// controller runs one plan for each request. So hlctl itself asks for the second phase of a restore, a new cluster, a
// rename and recreate --outdated, and that phase does not run if hlctl exits first.

package cli

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/cli/show"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// chainRuns runs the plan. After a rename, or after an interrupted recreation was finished, it repeats the request once.
func (e *execution) chainRuns(ctx context.Context) error {
	if err := e.confirmAndRun(ctx); err != nil {
		return err
	}
	if !finishesRecreationFirst(e.plan) && !show.RenamesGuest(e.plan) {
		return nil
	}

	next, err := newExecution(ctx, e.env, e.request, e.options)
	if err != nil {
		return err
	}
	defer next.controller.Close()

	if show.RenamesGuest(e.plan) && len(next.plan.GetSteps()) == 0 {
		return nil
	}
	return next.confirmAndRun(ctx)
}

// chainClusterRuns runs the plan that retires the old cluster, and then apply. A restore asks a second time only if it
// does more than join the nodes.
func (e *execution) chainClusterRuns(ctx context.Context, apply *request, o applyOptions) error {
	if err := e.confirmAndRun(ctx); err != nil {
		return err
	}
	showPhaseHeading(e.env.Terminal, "\nPhase 2 of 2: "+e.options.secondPhase)
	next, err := newExecution(ctx, e.env, apply, o)
	if err != nil {
		return err
	}
	defer next.controller.Close()
	plainRestore := o.snapshot != "" && onlyJoins(next.plan)
	next.options.yes = o.yes || plainRestore
	return next.chainRuns(ctx)
}

// finishesRecreationFirst reports whether a plan finishes an interrupted recreation, and leaves other outdated guests
// to the next plan.
func finishesRecreationFirst(p *homelabv1.Plan) bool {
	return len(p.GetSteps()) > 0 && slices.ContainsFunc(p.GetNotes(), func(n *homelabv1.Note) bool {
		return n.GetCause() == homelabv1.Cause_CAUSE_ANOTHER_FIRST
	})
}

// onlyJoins reports whether a plan destroys nothing, and changes only guests that it joins to the cluster.
func onlyJoins(p *homelabv1.Plan) bool {
	joins := map[string]bool{"": true} // images belong to no guest
	for _, s := range p.GetSteps() {
		joins[s.GetGuest()] = joins[s.GetGuest()] || action.Of(s.GetAction()).Joins
	}
	return !slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return !joins[s.GetGuest()] || action.Destroys(s) })
}
