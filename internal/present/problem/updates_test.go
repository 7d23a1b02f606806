package problem

import (
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestUpdateIsNotAdvisedForANewRelease(t *testing.T) {
	t.Parallel()
	release := &homelabv1.Packages{Updates: 600, NewRelease: "pve-manager 8.4.1 -> 9.0.3"}
	host := &homelabv1.HostStatus{Name: "pve1", State: homelabv1.HostState_HOST_STATE_ONLINE, Observation: &homelabv1.Observation{Packages: release}}
	status := &controllerv1.StatusResponse{Hosts: []*homelabv1.HostStatus{host}}

	if text, fix := PendingUpdates(status); text != "" {
		t.Errorf("PendingUpdates = %q, %q, want none", text, fix)
	}
	if got, want := PendingReleases(status), "1 major upgrade pending on pve1"; got != want {
		t.Errorf("PendingReleases = %q, want %q", got, want)
	}
}
