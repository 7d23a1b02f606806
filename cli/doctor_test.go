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
		"! guests k3s-3 cannot be checked, because its host pve3 does not answer; when that is back: hlctl apply",
		"! firewall pve1: add the rule IN ACCEPT", "! clocks the clock of pve2 is wrong by 5.0 s; on the host: timedatectl",
		"! versions the agent of pve2 has old", "! hosts pve3 is silent; if it is on, run there: systemctl status hl-agent", "+ storages",
	} {
		if got.Code != 3 || !strings.Contains(strings.Join(strings.Fields(got.Out), " "), want) {
			t.Errorf("no %q in %+v", want, got)
		}
	}
}

func TestDoctorReportsTheNodeOfAStandby(t *testing.T) {
	r := newRig(t)
	r.Fleet = well()
	r.Fleet.Guests[0].Health = controllerv1.Health_HEALTH_STANDBY
	r.Fleet.Cluster.Findings = []*controllerv1.ClusterFinding{{Kind: "not-ready", Guest: "k3s-1", Bad: true, Text: "Node k3s-1 is not Ready"}}
	if got := r.Run("doctor"); got.Code != 3 || !strings.Contains(got.Out, "Node k3s-1 is not Ready") {
		t.Errorf("%+v", got)
	}
}
