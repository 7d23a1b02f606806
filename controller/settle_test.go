package controller

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// plannerWaitingUntil returns a planner that waits for the first guest's fault to persist until the time that deadline
// returns, and then plans as usual.
func plannerWaitingUntil(deadline func(now time.Time) time.Time) func(assess.Desired, assess.Observed, time.Time) *homelabv1.Plan {
	return func(want assess.Desired, seen assess.Observed, now time.Time) *homelabv1.Plan {
		if until := deadline(now); until.After(now) {
			return &homelabv1.Plan{Digest: "waits", Notes: []*homelabv1.Note{{
				Kind: homelabv1.NoteKind_NOTE_KIND_WAITING, Guest: "k3s-1", Host: "pve1", Text: "it is silent", Until: timestamppb.New(until),
			}}}
		}
		return plan.Make(want, seen, now)
	}
}

// plannerWaitingInFirst returns a planner that waits in its first plans, however slow the machine is.
func plannerWaitingInFirst(plans int32) func(assess.Desired, assess.Observed, time.Time) *homelabv1.Plan {
	var made atomic.Int32
	return plannerWaitingUntil(func(now time.Time) time.Time {
		if made.Add(1) > plans {
			return now
		}
		return now.Add(time.Minute)
	})
}

func TestApplyWaitsForFaultToPersistAndPlanDoesNot(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.tune = func(c *Controller) { c.planner.MakePlan = plannerWaitingInFirst(2) } // that of Plan, and the first of Apply
	c := f.startController()

	planned, err := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: fleettest.Spec(1)})
	if err != nil {
		t.Fatalf("Plan: %v", err)
	}
	if len(planned.GetPlan().GetNotes()) != 1 {
		t.Fatalf("planned.Plan.Notes = %v, want one", planned.GetPlan().GetNotes())
	}
	if got := planned.GetPlan().GetNotes()[0].GetKind(); got != homelabv1.NoteKind_NOTE_KIND_WAITING {
		t.Fatalf("planned.Plan.Notes[0].Kind = %v, want NOTE_KIND_WAITING", got)
	}

	o := c.apply(t.Context(), fleettest.Spec(1), "", true)
	o.mustBeComplete(t)
	var waiting []*homelabv1.Event
	for _, e := range o.events {
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_WAITING {
			waiting = append(waiting, e)
		}
	}
	if len(waiting) != 1 {
		t.Fatalf("waiting = %v, want one", waiting)
	}
	if waiting[0].GetGuest() != "k3s-1" {
		t.Errorf("waiting[0].Guest = %q, want k3s-1", waiting[0].GetGuest())
	}
	expect.Contains(t, waiting[0].GetText(), "it is silent")
	if got := waiting[0].GetLimit().AsDuration(); got <= 0 {
		t.Errorf("waiting[0].Limit.AsDuration = %v, want more than 0", got)
	}
}

func TestPlanThatChangesDuringWaitIsShownFirst(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.tune = func(c *Controller) { c.planner.MakePlan = plannerWaitingInFirst(1) }
	c := f.startController()
	o := c.apply(t.Context(), fleettest.Spec(1), "waits", false)
	o.mustRun(t)
	if o.changed == nil {
		t.Fatal("changed is missing")
	}
	if len(o.changed.GetSteps()) == 0 {
		t.Error("changed.Steps is empty, want at least one")
	}
	if f.calls != 0 {
		t.Errorf("calls = %v, want 0", f.calls)
	}
}

func TestFlappingFaultDoesNotDelayRunForever(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.tune = func(c *Controller) {
		c.planner.MakePlan = plannerWaitingUntil(func(now time.Time) time.Time { return now.Add(40 * time.Millisecond) })
	}
	c := f.startController()
	o := c.apply(t.Context(), fleettest.Spec(1), "", true)
	o.mustRun(t)
	if o.summary.GetSkipped() != 1 {
		t.Errorf("skipped = %v, want 1", o.summary.GetSkipped())
	}
	if o.summary.GetDone() != 0 {
		t.Errorf("done steps = %v, want 0", o.summary.GetDone())
	}
}

// --yes confirms only what was shown. A guest that was busy or not mentioned at that time is not destroyed if it is found
// stopped after the wait.
func TestYesConfirmsNoUnexpectedDestruction(t *testing.T) {
	t.Parallel()
	for _, first := range []*homelabv1.Note{
		{Kind: homelabv1.NoteKind_NOTE_KIND_BUSY, Guest: "k3s-2", Host: "pve2", Text: "VM 202 is locked (backup)"},
		{Kind: homelabv1.NoteKind_NOTE_KIND_BUSY, Guest: "k3s-3", Host: "pve3", Text: "VM 203 is locked (backup)"},
	} {
		t.Run(first.GetGuest(), func(t *testing.T) {
			f := newFleet(t, hostNames(3)...)
			var probes atomic.Int32
			f.tune = func(c *Controller) {
				c.engine.Timing.GuestBusy = 10 * time.Second // the third probe ends it, however slow the machine
				c.planner.MakePlan = func(want assess.Desired, seen assess.Observed, now time.Time) *homelabv1.Plan {
					switch {
					case probes.Load() == 0:
						return plan.Make(want, seen, now)
					case probes.Add(1) == 2:
						f.stopSecondServer()
						return &homelabv1.Plan{Digest: "shown", Notes: []*homelabv1.Note{first}}
					case probes.Load() == 3: // now the other guest is affected too
						return &homelabv1.Plan{Digest: "shown", Notes: []*homelabv1.Note{first, {Kind: homelabv1.NoteKind_NOTE_KIND_WAITING, Guest: "k3s-2", Host: "pve2", Until: timestamppb.New(now)}}}
					}
					return plan.Make(want, seen, now)
				}
			}

			c := newAppliedCluster(t, f)
			probes.Store(1)
			o := c.apply(t.Context(), specWithDataDisk(), "shown", true)
			o.mustRun(t)
			if o.changed == nil {
				t.Error("changed is missing")
			}
			if len(f.steps) != 0 {
				t.Errorf("steps = %v, want none", f.steps)
			}
		})
	}
}

func TestApplyWithNothingToDoObservesOnce(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(1)...)
	c := f.startController()
	text := fleettest.Spec(1)
	if first := c.apply(t.Context(), text, "", true); first.err != nil {
		t.Fatal(first.err)
	}

	planned, err := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: text, SpecName: "homelab.yaml"})
	if err != nil {
		t.Fatal(err)
	}

	for i, observes := range []bool{false, true} { // a plan is good for one run
		before := f.observed.Load()
		o := c.apply(t.Context(), text, planned.GetPlan().GetDigest(), false)
		n := f.observed.Load() - before
		if o.summary.GetUnchanged() != 1 {
			t.Errorf("run %d: unchanged guests = %v, want 1", i+1, o.summary.GetUnchanged())
		}
		if n > 0 != observes {
			t.Errorf("run %d: observed %d times, want an observation: %t", i+1, n, observes)
		}
	}
}
