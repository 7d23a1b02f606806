package controller

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// failures returns the texts of the failed steps.
func (o outcome) failures() string { return o.texts(homelabv1.EventKind_EVENT_KIND_STEP_FAILED) }

// notes returns the texts of the run's notes.
func (o outcome) notes() string { return o.texts(homelabv1.EventKind_EVENT_KIND_NOTE) }

// mustRun stops the test if the call returned an error. Steps may have failed.
func (o outcome) mustRun(t *testing.T) {
	t.Helper()
	if o.err != nil {
		t.Fatalf("Apply: %v\n%s%s", o.err, o.failures(), o.notes())
	}
}

// mustFailNothing stops the test if the call or one of its steps failed.
func (o outcome) mustFailNothing(t *testing.T) {
	t.Helper()
	o.mustRun(t)
	if o.summary.GetFailed() != 0 {
		t.Fatalf("summary = %v, want no failed step\n%s", o.summary, o.failures())
	}
}

// mustComplete stops the test if anything failed, was skipped or was refused.
func (o outcome) mustComplete(t *testing.T) {
	t.Helper()
	o.mustFailNothing(t)
	if o.summary.GetSkipped()+o.summary.GetRefused() != 0 {
		t.Fatalf("summary = %v, want nothing skipped or refused\n%s", o.summary, o.notes())
	}
}

// mustPlanNothing stops the test if the call failed or its plan has a step.
func (o outcome) mustPlanNothing(t *testing.T) {
	t.Helper()
	o.mustRun(t)
	if len(o.plan.GetSteps()) != 0 {
		t.Fatalf("plan = %v, want no steps", o.plan)
	}
}
