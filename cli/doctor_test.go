package cli

import (
	"strings"
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	facts "github.com/homeiac/homelab/internal/fact"
)

func TestDoctorSaysWhatToTypeForEachProblem(t *testing.T) {
	r := newRig(t)
	r.Fleet = well()
	online := homelabv1.HostState_HOST_STATE_ONLINE
	r.Fleet.Hosts = []*homelabv1.HostStatus{
		{Name: "pve1", State: online, Observation: &homelabv1.Observation{PortsOpen: facts.Nof("add the rule IN ACCEPT -p tcp -dport 8400")}},
		{Name: "pve2", State: online, ClockOffsetMs: 5000, Version: "old"},
		{Name: "pve3", State: homelabv1.HostState_HOST_STATE_SILENT},
	}
	r.Fleet.Guests = append(r.Fleet.Guests, &controllerv1.GuestStatus{Name: "k3s-3", Host: "pve3"})
	got := r.Run("doctor")
	for _, want := range []string{
		"! hosts pve3 is silent - k3s-3 cannot be checked switch it on",
		"! firewall warning: The firewall of pve1 closes a port of homelab: add the rule IN ACCEPT", "on pve2: systemctl restart chrony",
		"pve2 has old to upgrade them: hlctl hosts upgrade", "! versions warning: This hlctl has version", "+ storages",
	} {
		if got.Code != 3 || !strings.Contains(strings.Join(strings.Fields(got.Out), " "), want) {
			t.Errorf("no %q in %+v", want, got)
		}
	}
}
