package controller

import (
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// Plan is the only call of a --dry-run. Its answer may be a refusal.
func TestPlanOfAnOperationStoresNothingAndRunsNoStep(t *testing.T) {
	t.Parallel()
	f, c := newUpdatableFleet(t, fleettest.Spec(3))
	stored := func() store.Specs { return must(c.Fleet.Store.Specs.All(t.Context())) }
	specsBefore := stored().Revision
	withSteps := map[controllerv1.OperationKind]bool{}

	// The controller still writes in the background after the apply, so a plan has several attempts.
	writes := func(op *controllerv1.Operation) bool {
		for range 20 {
			before := stored().ReadAt
			resp, _ := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Operation: op})
			if len(resp.GetPlan().GetSteps()) > 0 {
				withSteps[op.GetKind()] = true
			}
			if stored().ReadAt == before {
				return false
			}
		}
		return true
	}

	for number := range controllerv1.OperationKind_name {
		kind := controllerv1.OperationKind(number)
		for _, op := range []*controllerv1.Operation{{}, {All: true}, {Guest: "k3s-2"}, {Host: "pve2"}, {Names: []string{"pve2"}}} {
			op.Kind = kind
			if writes(op) {
				t.Errorf("the plan of %v has written to the store", op)
			}
			if stored().Revision != specsBefore {
				t.Errorf("the plan of %v has changed the stored Specs", op)
			}
		}
	}

	f.withLock(func() {
		if len(f.steps) > 0 {
			t.Errorf("steps that ran = %v, want none", f.steps)
		}
		if len(withSteps) < 10 {
			t.Errorf("plans with steps = %v, want at least 10 of them", withSteps)
		}
	})
}
