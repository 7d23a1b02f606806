package controller

import (
	"bytes"
	"strings"
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

func TestDrainOfAHostThatStopsNoGuestIsNotRecorded(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	drain := &controllerv1.ApplyRequest{Operation: &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_DRAIN, Host: "pve2"}, Yes: true}
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == homelabv1.Action_ACTION_STOP {
			return errdefs.Errorf(errdefs.ErrRefused, "it is locked")
		}
		return nil
	}

	o := c.sendApply(t.Context(), drain)
	drains := must(c.Store.Drains.All(t.Context()))
	if o.summary.GetFailed() != 1 {
		t.Errorf("failed steps = %v, want 1", o.summary.GetFailed())
	}
	if len(drains) != 0 {
		t.Errorf("drains = %v, want none", drains)
	}
	if f.isCordoned("k3s-2") {
		t.Error("k3s-2 is cordoned, want it schedulable")
	}

	f.fail = nil
	c.sendApply(t.Context(), drain).mustBeComplete(t)
	if drains := must(c.Store.Drains.All(t.Context())); len(drains) != 1 {
		t.Errorf("drains = %v, want one", drains)
	}
	if !f.isCordoned("k3s-2") {
		t.Error("k3s-2 is schedulable, want it cordoned")
	}
}

func TestSpecThatIsRefusedIsNotStored(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	stored := func(text []byte) bool {
		t.Helper()
		o := c.apply(t.Context(), text, "", true)
		o.mustRun(t)
		if o.summary.GetRefused() == 0 {
			t.Fatal("refused = 0, want at least 1")
		}
		if o.summary.GetDone() != 0 {
			t.Fatalf("done steps = %v, want 0", o.summary.GetDone())
		}

		last := must(c.LastSpec(t.Context()))
		is := last.Guests["k3s-3"].VMID == 299 || last.Guests["k3s-3"].Timeouts.Soak == 0
		if told := strings.Contains(o.notes(), "is not stored"); told == is {
			t.Errorf("stored: %t, and told: %s", is, o.notes())
		}
		return is
	}

	if stored(bytes.Replace(specWithDataDisk(), []byte("vmid: 203"), []byte("vmid: 299"), 1)) {
		t.Fatal("a Spec with another VMID is stored")
	}

	// This Spec causes the refusal on purpose. Without it, heal would recreate the guest.
	f.stopSecondServer()
	if !stored(bytes.Replace(specWithDataDisk(), []byte("onUnhealthy: recreate"), []byte("onUnhealthy: report\n  timeouts: {soak: 0s}"), 1)) {
		t.Error("a Spec that leaves a stopped guest to a person is not stored")
	}
}
