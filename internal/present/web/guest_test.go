package web

import (
	"slices"
	"strings"
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestGuestPageSaysThatARestartCanEndInARecreation(t *testing.T) {
	facts := guestFacts(&controllerv1.GuestStatus{Policy: "restart", Role: homelabv1.Role_ROLE_AGENT})

	namesRecreation := func(p pair) bool { return strings.Contains(p.Value, "recreates") }
	if !slices.ContainsFunc(facts, namesRecreation) {
		t.Errorf("facts = %v, want one that mentions the recreation", facts)
	}
}
