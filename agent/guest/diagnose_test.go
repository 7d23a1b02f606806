package guest_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestDiagnoseNamesTheLikelyFault(t *testing.T) {
	static := &homelabv1.Nic{Bridge: "vmbr0", Address: "192.0.2.21/24", Subnet: "192.0.2.0/24"}
	dhcp := &homelabv1.Nic{Bridge: "vmbr0", Vlan: 20, Subnet: "192.0.2.0/24"}
	const console = "; to see its console: qm terminal 201"
	for _, tc := range []struct {
		name   string
		nic    *homelabv1.Nic
		agent  homelabv1.Truth
		told   []string
		why    guest.FailureKind
		waited time.Duration
		cpu    float64
		want   string
	}{
		{
			name: "boots", nic: static, agent: 0, told: nil, why: guest.Filtered, waited: time.Second,
			cpu: 0.5, want: "waiting for SSH at 192.0.2.21",
		},
		{
			name: "the same a moment later", nic: static, agent: 0, told: nil, why: guest.Refused,
			waited: 20 * time.Second, cpu: 0.5, want: "waiting for SSH at 192.0.2.21",
		},
		{
			name: "silent", nic: static, agent: 0, told: nil, why: guest.Unreachable, waited: 2 * time.Minute,
			cpu:  0.5,
			want: "neither SSH at 192.0.2.21 nor the guest agent responds (likely causes: wrong bridge or VLAN, no cloud-init in the image, or a failed boot)" + console,
		},
		{
			name: "silent on a busy host", nic: static, agent: 0, told: nil, why: guest.Filtered,
			waited: 2 * time.Minute, cpu: 1,
			want: "neither SSH at 192.0.2.21 nor the guest agent responds yet, and the host's CPU is fully loaded" + console,
		},
		{
			name: "DHCP boots", nic: dhcp, agent: 0, told: nil, why: guest.NoAddress, waited: time.Second,
			cpu: 0.5, want: "waiting for an address from the guest agent",
		},
		{
			name: "DHCP without guest agent", nic: dhcp, agent: 0, told: nil, why: guest.NoAddress,
			waited: 2 * time.Minute, cpu: 0.5,
			want: "the guest's address is unknown, because it uses DHCP and the QEMU guest agent does not respond" + console,
		},
		{
			name: "no lease yet", nic: dhcp, agent: homelabv1.Truth_TRUTH_YES, told: []string{"fe80::1"},
			why: guest.NoAddress, waited: time.Second, cpu: 0.5,
			want: "waiting for an address from the guest agent",
		},
		{
			name: "no lease", nic: dhcp, agent: homelabv1.Truth_TRUTH_YES, told: []string{"fe80::1"},
			why: guest.NoAddress, waited: 20 * time.Second, cpu: 0.5,
			want: "no DHCP lease on network lan (bridge vmbr0, VLAN 20)",
		},
		{
			name: "another subnet", nic: dhcp, agent: homelabv1.Truth_TRUTH_YES,
			told: []string{"198.51.100.7"}, why: guest.NoAddress, waited: time.Second, cpu: 0.5,
			want: "the guest's address is 198.51.100.7, which is outside the subnet 192.0.2.0/24 of network lan (bridge vmbr0, VLAN 20)",
		},
		{
			name: "no cloud-init", nic: static, agent: 0, told: nil, why: guest.Auth, waited: 2 * time.Minute,
			cpu:  0.5,
			want: "SSH at 192.0.2.21 rejects the host agent's key: cloud-init has not run, or is missing from the image" + console,
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			vm := &homelabv1.VirtualMachine{Vmid: 201, GuestAgent: &homelabv1.Fact{Truth: tc.agent}, Addresses: tc.told}
			if got := guest.Diagnose(wantWithNIC(tc.nic), vm, &guest.SSHError{Why: tc.why}, tc.waited, tc.cpu); got != tc.want {
				t.Errorf("got  %s\nwant %s", got, tc.want)
			}
		})
	}
}
