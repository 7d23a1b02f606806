package cli

import (
	"context"
	"slices"
	"testing"

	"github.com/homeiac/homelab/cli/clitest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestRestoreConfirmsNothingOutsideTheCluster(t *testing.T) {
	steps := []*homelabv1.Step{
		{Action: homelabv1.Action_ACTION_FETCH}, {Action: homelabv1.Action_ACTION_CREATE, Guest: "k3s-1"},
		{Action: homelabv1.Action_ACTION_RESTORE, Guest: "k3s-1"}, {Action: homelabv1.Action_ACTION_JOIN, Guest: "k3s-2"},
	}
	if !onlyJoins(&homelabv1.Plan{Steps: steps}) {
		t.Error("a plain restore asks twice")
	}
	for _, more := range []*homelabv1.Step{
		{Action: homelabv1.Action_ACTION_CHANGE, Guest: "nas"}, {Action: homelabv1.Action_ACTION_DESTROY, Guest: "k3s-1", Destroys: true},
	} {
		if onlyJoins(&homelabv1.Plan{Steps: append(slices.Clone(steps), more)}) {
			t.Errorf("nobody is asked for %v", more)
		}
	}
}

func TestCommandContinuesAfterFinishingAnInterruptedRecreation(t *testing.T) {
	for cause, plans := range map[homelabv1.Cause]int{homelabv1.Cause_CAUSE_OTHER: 1, homelabv1.Cause_CAUSE_ANOTHER_FIRST: 2} {
		t.Run(cause.String(), func(t *testing.T) {
			r := newRig(t)
			r.Planned = stopPlan()
			later := note(homelabv1.NoteKind_NOTE_KIND_INFO, "k3s-3", "pve3", "its turn comes after k3s-2")
			later.Cause = cause
			r.Planned.Notes = append(r.Planned.Notes, later)
			clitest.Wants(t, r.Run("guests", "recreate", "--outdated", "--yes"), 0, "1 done")
			if len(r.PlanRequests) != plans {
				t.Errorf("planned %d times, not %d", len(r.PlanRequests), plans)
			}
		})
	}
}

func TestHlctlAsksAnOldControllerForEachPhaseOfARestore(t *testing.T) {
	r := newRig(t)
	r.Planned = forgetPlan()
	clitest.Wants(t, r.Run("k3s", "restore", "before", "--yes", "--confirm", "homelab"), 0, "Phase 1 of 2", "Phase 2 of 2")

	if len(r.RunRecords) != 2 {
		t.Errorf("runs = %v, want 2", len(r.RunRecords))
	}
	if got := r.Applied.GetOperation(); got != nil {
		t.Errorf("operation of the last run = %v, want nil", got)
	}
	if !r.Applied.GetNoRestart() {
		t.Error("NoRestart = false, want true")
	}
	if got := r.Applied.GetGoalId(); got != "" {
		t.Errorf("goal ID = %q, want none", got)
	}
}

func TestHlctlAsksAnOldControllerForTheChangesAfterARename(t *testing.T) {
	r := newRig(t)
	r.Planned = renamePlan()
	r.BeforeSend = func(_ context.Context, part *controllerv1.ApplyResponse) {
		if part.GetSummary() != nil {
			r.Mu.Lock()
			defer r.Mu.Unlock()
			r.Planned = stopPlan()
		}
	}
	clitest.Wants(t, r.Run("apply", "--yes"), 0, "1 to rename", "1 to stop")
	if len(r.RunRecords) != 2 {
		t.Errorf("%d runs", len(r.RunRecords))
	}
}
