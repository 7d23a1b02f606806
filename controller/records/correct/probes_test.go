package correct

import (
	"bytes"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestChangesInAGuestAreSeenAgainAfterItsRecordWasLost(t *testing.T) {
	sp := fleettest.Parse(t, fleettest.Spec(1))
	rec := records.Guest{Generation: 1, Addresses: []string{"10.0.0.11"}}
	vm := &homelabv1.VirtualMachine{Hardware: &homelabv1.Hardware{Nics: []*homelabv1.Nic{{Address: "10.0.0.11/24"}}}}
	inside := correctedGuestSettings(sp, sp.Guests["k3s-1"], rec, vm)
	if changes := change.DiffGuestSettings(change.GuestSettings(sp, sp.Guests["k3s-1"]), inside); len(changes) != 0 {
		t.Errorf("the same Spec: changes = %v, want none", changes)
	}

	later := fleettest.Parse(t, bytes.Replace(fleettest.Spec(1), []byte("10.0.0.11/24}"), []byte("10.0.0.11/24}, {network: lan}"), 1))
	changes := change.DiffGuestSettings(change.GuestSettings(later, later.Guests["k3s-1"]), inside)
	if len(changes) != 1 || changes[0].GetCost() != homelabv1.ChangeCost_CHANGE_COST_RESTART {
		t.Errorf("a second interface: changes = %v, want one that costs a restart", changes)
	}
	if got := correctedGuestSettings(later, later.Guests["k3s-1"], rec, vm); got != nil {
		t.Errorf("an interface that the VM lacks counts as applied: %v", got)
	}
}
