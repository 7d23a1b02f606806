package controller

import (
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

func (f *fakeFleet) isCordoned(node string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.Nodes[node].GetCordoned()
}

// wasStepSent says whether an agent got a step with that verb.
func (f *fakeFleet) wasStepSent(verb string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.steps, func(id string) bool { return strings.HasPrefix(id, verb+"/") })
}

func TestBlockedDrainPreventsARecreationUntilBudgetsAreIgnored(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.drainsBlocked = true

	o := c.runOperation(t, opRecreate, "k3s-2")
	failed := o.failures()
	if f.wasStepSent("stop") {
		t.Fatal("the stop step was sent, want none")
	}
	if !strings.Contains(failed, "home/web") {
		t.Fatalf("failed = %q, want it to contain %q", failed, "home/web")
	}
	if want := "--ignore-budgets k3s-2"; !strings.Contains(failed, want) {
		t.Fatalf("failed = %q, want it to contain %q", failed, want)
	}
	rec := c.guestRecord(t, "k3s-2")
	if f.isCordoned("k3s-2") {
		t.Error("k3s-2 is cordoned, want it schedulable")
	}
	if rec.Recreating {
		t.Error("rec.Recreating = true, want false")
	}
	if rec.Cordoned {
		t.Error("rec.Cordoned = true, want false")
	}
	o = c.apply(t.Context(), specWithDataDisk(), "", true)
	o.mustRun(t)
	if o.summary.GetDone() != 0 {
		t.Errorf("the next apply: done steps = %v, want 0", o.summary.GetDone())
	}

	recreate := &controllerv1.ApplyRequest{Operation: &controllerv1.Operation{Kind: opRecreate, Guest: "k3s-2"}, Yes: true}
	recreate.IgnoreBudgets = []string{"k3s2"}
	if o := c.sendApply(t.Context(), recreate); o.err == nil || !strings.Contains(o.err.Error(), "no guest k3s2") {
		t.Errorf("error = %v, want it to name the unknown guest", o.err)
	}

	recreate.IgnoreBudgets = []string{"k3s-1"}
	c.sendApply(t.Context(), recreate)
	if f.wasStepSent("stop") {
		t.Fatal("the name of another guest was enough")
	}

	recreate.IgnoreBudgets = []string{"k3s-2"}
	c.sendApply(t.Context(), recreate).mustBeComplete(t)
}

func TestDrainOfANodeThatDiesMeanwhileDelaysNothing(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.drainsBlocked = true
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "before" && s.GetAction() == homelabv1.Action_ACTION_DRAIN {
			f.stopSecondServer()
		}
	}
	c.runOperation(t, opRecreate, "k3s-2").mustBeComplete(t)
}

func TestFailedChangeRemovesOnlyOurCordon(t *testing.T) {
	t.Parallel()
	for name, foreign := range map[string]bool{"ours": false, "somebody else's": true} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, hostNames(3)...)
			c := newAppliedCluster(t, f)
			f.mu.Lock()
			f.Nodes["k3s-2"].Cordoned = foreign
			f.mu.Unlock()
			f.fail = func(s *homelabv1.Step) error {
				if s.GetAction() == homelabv1.Action_ACTION_STOP {
					return errdefs.Errorf(errdefs.ErrRefused, "it is locked")
				}
				return nil
			}

			if o := c.runOperation(t, opRecreate, "k3s-2"); o.summary.GetFailed() != 1 {
				t.Errorf("failed steps = %v, want 1", o.summary.GetFailed())
			}
			if !f.wasStepSent("drain") {
				t.Error("no drain step was sent, want one")
			}
			if got := f.isCordoned("k3s-2"); got != foreign {
				t.Errorf("k3s-2 cordoned = %v, want %v", got, foreign)
			}
		})
	}
}

func TestRecordOfEndedCordonDoesNotClaimLaterCordon(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)

	lock := must(c.Store.RunLock.Acquire(t.Context(), "an earlier release", c.Now()))
	must(c.Store.Guests.Change(t.Context(), lock, "k3s-2", func(g *records.Guest) error {
		g.Cordoned = true
		return nil
	}))
	lock.Unlock()
	c.apply(t.Context(), specWithDataDisk(), "", true)

	f.mu.Lock()
	f.Nodes["k3s-2"].Cordoned = true
	f.mu.Unlock()
	c.apply(t.Context(), specWithDataDisk(), "", true).mustRun(t)
	if !f.isCordoned("k3s-2") {
		t.Error("k3s-2 is schedulable, want it cordoned")
	}
}
