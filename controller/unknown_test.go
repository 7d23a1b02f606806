package controller

import (
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// How long servers do not respond, counted in probes of servers and steps through them. briefOutage outlasts all attempts of a step.
const (
	briefOutage     = 24
	permanentOutage = 1 << 30
)

// newClusterUnreachableAt returns three servers that become unreachable at a moment such as "after drain". The function
// also is called at the same moment.
func newClusterUnreachableAt(t *testing.T, moment string, probes int, also func(*fakeFleet)) (*fakeFleet, *testController) {
	t.Helper()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustBeComplete(t)
	c.engine.Timing.ResponseTimeout = time.Minute

	begin := sync.OnceFunc(func() {
		also(f)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.unansweredProbes = probes
	})
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when+" "+action.Verb(s.GetAction()) == moment {
			begin()
		}
	}
	f.fail = func(s *homelabv1.Step) error {
		if s.GetThrough() != "" && f.unansweredProbes > 0 {
			f.unansweredProbes--
			return errdefs.Errorf(errdefs.ErrUnavailable, "the k3s API does not respond")
		}
		return nil
	}

	if moment == "at once" {
		begin()
	}
	return f, c
}

func nothingElse(*fakeFleet) {}

func drainOf(host string) *controllerv1.ApplyRequest {
	return &controllerv1.ApplyRequest{Operation: &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_DRAIN, Host: host}, Yes: true}
}

func TestBriefAPIOutageDoesNotEndRun(t *testing.T) {
	t.Parallel()
	for _, moment := range []string{"at once", "before drain", "after drain", "after stop"} {
		t.Run(moment, func(t *testing.T) {
			f, c := newClusterUnreachableAt(t, moment, briefOutage, nothingElse)
			o := c.sendApply(t.Context(), drainOf("pve1"))
			o.mustBeComplete(t)
			said := o.texts(homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS) + o.texts(homelabv1.EventKind_EVENT_KIND_WAITING)
			if !f.isCordoned("k3s-1") {
				t.Error("k3s-1 is schedulable, want it cordoned")
			}
			if !f.wasStepSent("stop") {
				t.Error("no stop step was sent, want one")
			}
			if o.summary.GetApiSilent() {
				t.Error("summary.ApiSilent = true, want false")
			}
			expect.Contains(t, said, "does not respond")
		})
	}
}

func TestBriefOutageBeforeUncordonUsesNoAttempts(t *testing.T) {
	t.Parallel()
	_, c := newClusterUnreachableAt(t, "before uncordon", briefOutage, nothingElse)
	c.runOperation(t, controllerv1.OperationKind_OPERATION_KIND_RESTART, "k3s-2").mustBeComplete(t)
}

func TestServerThatDiesDuringBriefOutageKeepsTheNextFromStopping(t *testing.T) {
	t.Parallel()
	f, c := newClusterUnreachableAt(t, "after drain", briefOutage, func(f *fakeFleet) { f.stopSecondServer() })
	failed := c.sendApply(t.Context(), drainOf("pve1")).failures()
	if f.wasStepSent("stop") {
		t.Error("the stop step was sent, want none")
	}
	if f.isCordoned("k3s-1") {
		t.Error("k3s-1 is cordoned, want it schedulable")
	}
	expect.Contains(t, failed, "quorum")
	expect.Absent(t, failed, "timed out after")
}

func TestCheckThatStaysUnknownFailsWithAFix(t *testing.T) {
	t.Parallel()
	f, c := newClusterUnreachableAt(t, "after drain", permanentOutage, nothingElse)
	c.engine.Timing.ResponseTimeout = 20 * time.Millisecond
	failed := c.sendApply(t.Context(), drainOf("pve1")).failures()
	if f.wasStepSent("stop") {
		t.Error("the stop step was sent, want none")
	}
	expect.Contains(t, failed, "timed out after", "hlctl status")
}

func TestHostIsNotDrainedWhileProxmoxVotesAreUnknown(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.withLock(func() { f.inspectionsFail = true })
	c.engine.Timing.ResponseTimeout = 20 * time.Millisecond
	o := c.sendApply(t.Context(), drainOf("pve1"))
	if o.err == nil {
		t.Fatal("got no error, want one")
	}
	expect.Contains(t, o.err.Error(), "whether Proxmox keeps its quorum")
	if f.wasStepSent("drain") {
		t.Error("the drain step was sent, want none")
	}
}

func TestJoinKeepsOldLabelsWhileAPIIsUnreachable(t *testing.T) {
	t.Parallel()
	f, c := newClusterUnreachableAt(t, "after join", permanentOutage, nothingElse)
	c.engine.Timing.ResponseTimeout = 0
	f.withLock(func() { f.Nodes["k3s-3"].Labels = []string{"disk=ssd"} })
	c.runOperation(t, controllerv1.OperationKind_OPERATION_KIND_REJOIN, "k3s-3").mustFailWith(t, "does not list the node")
	if must(c.Store.Guests.All(t.Context()))["k3s-3"].OldNode == nil {
		t.Error("the labels of the old Node are forgotten; want them in the record")
	}
}
