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

func (f *fakeFleet) cordoned(node string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nodes[node].GetCordoned()
}

// sent says whether an agent got a step with that verb.
func (f *fakeFleet) sent(verb string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.steps, func(id string) bool { return strings.HasPrefix(id, verb+"/") })
}

func TestABlockedDrainThatAnOlderAgentCallsDoneIsRefused(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := whole(t, f)
	f.budget = true
	o := c.operate(t, opRecreate, "k3s-2")
	if failed := o.texts(homelabv1.EventKind_EVENT_KIND_STEP_FAILED); f.sent("stop") || !strings.Contains(failed, "home/web") || !strings.Contains(failed, "--ignore-budgets k3s-2") {
		t.Fatalf("stopped: %t; failed: %s", f.sent("stop"), failed)
	}
	if rec := c.guest(t, "k3s-2"); f.cordoned("k3s-2") || rec.Recreating || rec.Cordoned {
		t.Errorf("cordoned: %t; remembered %+v", f.cordoned("k3s-2"), rec)
	}
	if o := c.apply(t.Context(), withDisk(), "", true); o.err != nil || o.summary.GetDone() != 0 {
		t.Errorf("the next apply goes on with it: %v, %v", o.err, o.summary)
	}

	recreate := &controllerv1.ApplyRequest{Operation: &controllerv1.Operation{Kind: opRecreate, Guest: "k3s-2"}, Yes: true}
	recreate.IgnoreBudgets = []string{"k3s2"}
	if o := c.ask(t.Context(), recreate); o.err == nil || !strings.Contains(o.err.Error(), "no guest k3s2") {
		t.Errorf("a name that is no guest's: %v", o.err)
	}
	recreate.IgnoreBudgets = []string{"k3s-1"}
	c.ask(t.Context(), recreate)
	if f.sent("stop") {
		t.Fatal("the name of another guest was enough")
	}
	recreate.IgnoreBudgets = []string{"k3s-2"}
	c.ask(t.Context(), recreate).did(t)
}

func TestTheDrainOfANodeThatDiesMeanwhileHoldsNothingUp(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := whole(t, f)
	f.budget = true
	f.at = func(when, _ string, s *homelabv1.Step) {
		if when == "after" && s.GetAction() == homelabv1.Action_ACTION_DRAIN {
			f.stopped()
		}
	}
	c.operate(t, opRecreate, "k3s-2").did(t)
}

func TestAChangeThatFailsLiftsOurCordonAndNoOther(t *testing.T) {
	t.Parallel()
	for name, foreign := range map[string]bool{"ours": false, "somebody else's": true} {
		t.Run(name, func(t *testing.T) {
			f := newFleet(t, hostNames(3)...)
			c := whole(t, f)
			f.mu.Lock()
			f.nodes["k3s-2"].Cordoned = foreign
			f.mu.Unlock()
			f.fail = func(s *homelabv1.Step) error {
				if s.GetAction() == homelabv1.Action_ACTION_STOP {
					return errdefs.Errorf(errdefs.ErrRefused, "it is locked")
				}
				return nil
			}
			if o := c.operate(t, opRecreate, "k3s-2"); o.summary.GetFailed() != 1 || !f.sent("drain") || f.cordoned("k3s-2") != foreign {
				t.Errorf("%v, %v; cordoned: %t", o.err, o.summary, f.cordoned("k3s-2"))
			}
		})
	}
}

func TestTheRecordOfACordonThatHasEndedClaimsNoLaterOne(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := whole(t, f)
	lock := must(c.Store.RunLock.Acquire(t.Context(), "an earlier release", c.Now()))
	must(c.Store.Guests.Change(t.Context(), lock, "k3s-2", func(g *records.Guest) error {
		g.Cordoned = true
		return nil
	}))
	lock.Unlock()
	c.apply(t.Context(), withDisk(), "", true)
	f.mu.Lock()
	f.nodes["k3s-2"].Cordoned = true
	f.mu.Unlock()
	if o := c.apply(t.Context(), withDisk(), "", true); o.err != nil || !f.cordoned("k3s-2") {
		t.Errorf("a person's cordon was lifted: %v, %v", o.err, o.summary)
	}
}
