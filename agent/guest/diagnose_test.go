package guest_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestWhatIsProbablyWrongIsSaidAsSoonAsItIsKnown(t *testing.T) {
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
		{"boots", static, 0, nil, guest.Filtered, time.Second, 0.5, "waiting for SSH at 192.0.2.21"},
		{"the same a moment later", static, 0, nil, guest.Refused, 20 * time.Second, 0.5, "waiting for SSH at 192.0.2.21"},
		{"silent", static, 0, nil, guest.Unreachable, 2 * time.Minute, 0.5,
			"neither SSH at 192.0.2.21 nor its guest agent answers: wrong bridge or VLAN, no cloud-init in the image, or it does not boot" + console},
		{"silent on a busy host", static, 0, nil, guest.Filtered, 2 * time.Minute, 1,
			"neither SSH at 192.0.2.21 nor its guest agent answers yet: its host is busy, with all of its CPU in use" + console},
		{"DHCP boots", dhcp, 0, nil, guest.NoAddress, time.Second, 0.5, "waiting for its guest agent, to learn its address"},
		{"DHCP without guest agent", dhcp, 0, nil, guest.NoAddress, 2 * time.Minute, 0.5, "its address is unknown: it uses DHCP, and its guest agent does not answer" + console},
		{"no lease yet", dhcp, homelabv1.Truth_TRUTH_YES, []string{"fe80::1"}, guest.NoAddress, time.Second, 0.5, "waiting for its guest agent, to learn its address"},
		{"no lease", dhcp, homelabv1.Truth_TRUTH_YES, []string{"fe80::1"}, guest.NoAddress, 20 * time.Second, 0.5, "no DHCP lease: it got no address on network lan (bridge vmbr0, VLAN 20)"},
		{"another subnet", dhcp, homelabv1.Truth_TRUTH_YES, []string{"198.51.100.7"}, guest.NoAddress, time.Second, 0.5,
			"its address is 198.51.100.7, outside of the subnet 192.0.2.0/24 of network lan (bridge vmbr0, VLAN 20)"},
		{"no cloud-init", static, 0, nil, guest.Auth, 2 * time.Minute, 0.5, "SSH at 192.0.2.21 refuses the agent's key: cloud-init has not run, or the image has none" + console},
	} {
		t.Run(tc.name, func(t *testing.T) {
			vm := &homelabv1.VirtualMachine{Vmid: 201, GuestAgent: &homelabv1.Fact{Truth: tc.agent}, Addresses: tc.told}
			if got := guest.Diagnose(wanting(tc.nic), vm, &guest.SSHError{Why: tc.why}, tc.waited, tc.cpu); got != tc.want {
				t.Errorf("got  %s\nwant %s", got, tc.want)
			}
		})
	}
}
