package host_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/agent/arp"
	"github.com/homeiac/homelab/internal/errdefs"
)

// networked has a VLAN-aware bridge with an interface in VLAN 20, a plain bridge without an address, Open vSwitch
// with an internal port, and Tailscale.
const networked = `
-- sys/class/net/vmbr0/bridge/vlan_filtering --
1
-- sys/class/net/vmbr0/operstate --
up
-- sys/class/net/vmbr0/address --
02:00:00:00:00:01
-- sys/class/net/vmbr0/brif/eno1 --
-- sys/class/net/vmbr0/brif/tap100i0 --
-- sys/class/net/eno1/carrier --
1
-- sys/class/net/vmbr1/bridge/vlan_filtering --
0
-- sys/class/net/vmbr1/operstate --
up
-- sys/class/net/vmbr1/address --
02:00:00:00:00:02
-- sys/class/net/vmbr1/brif/eno2 --
-- sys/class/net/eno2/carrier --
1
-- sys/class/net/vmbr2/address --
02:00:00:00:00:03
-- etc/network/interfaces --
iface vmbr2 inet manual
	ovs_type OVSBridge
iface storage inet static
	ovs_type OVSIntPort
	ovs_bridge vmbr2
	ovs_options tag=50
iface storage inet6 auto
-- proc/net/vlan/config --
VLAN Dev name	 | VLAN ID
Name-Type: VLAN_NAME_TYPE_RAW_PLUS_VID_NO_PAD
vmbr0.20       | 20  | vmbr0
-- proc/net/route --
Iface	Destination	Gateway 	Flags	RefCnt	Use	Metric	Mask		MTU	Window	IRTT
vmbr0	00000000	010200C0	0003	0	0	0	00000000	0	0	0
vmbr1	000000C0	00000000	0001	0	0	0	000000FF	0	0	0
vmbr1	0000FEA9	00000000	0001	0	0	0	0000FFFF	0	0	0
vmbr0	000200C0	00000000	0001	0	0	0	00FFFFFF	0	0	0
vmbr0.20	006433C6	00000000	0001	0	0	0	80FFFFFF	0	0	0
storage	007100CB	00000000	0001	0	0	0	00FFFFFF	0	0	0
-- proc/net/fib_trie --
Main:
  +-- 0.0.0.0/0 3 0 5
     |-- 100.64.0.7
        /32 host LOCAL
     |-- 127.0.0.0
        /8 host LOCAL
     |-- 169.254.0.9
        /32 host LOCAL
     +-- 192.0.2.0/24 2 0 2
        |-- 192.0.2.0
           /24 link UNICAST
        |-- 192.0.2.11
           /32 host LOCAL
        |-- 192.0.2.255
           /32 link BROADCAST
     |-- 198.51.100.11
        /32 host LOCAL
     |-- 203.0.113.11
        /32 host LOCAL
Local:
     |-- 192.0.2.11
        /32 host LOCAL
`

func TestAddressBelongsToItsBridgeAndVLAN(t *testing.T) {
	var got []string
	for _, b := range newTestHost(t, networked).Observe(now).GetBridges() {
		for _, n := range b.GetNetworks() {
			got = append(got, fmt.Sprintf("%s vlan %d: %s via %q", b.GetName(), n.GetVlan(), n.GetAddress(), n.GetGateway()))
		}
	}
	want := []string{`vmbr0 vlan 0: 192.0.2.11/24 via "192.0.2.1"`, `vmbr0 vlan 20: 198.51.100.11/25 via ""`, `vmbr2 vlan 50: 203.0.113.11/24 via ""`}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("networks (-want +got):\n%s", diff)
	}
}

func TestDNSServersAreReportedOnlyIfGuestsCanReachThem(t *testing.T) {
	const own, tailscale = "-- etc/resolv.conf --\nsearch lan\n", "nameserver 100.100.100.100\nnameserver fd7a:115c:a1e0::53\n"
	for files, want := range map[string]string{
		"": "",
		own + "nameserver 192.0.2.1\n#nameserver 192.0.2.2\nnameserver 198.18.0.53\nnameserver 192.0.2.1\n":               "192.0.2.1 198.18.0.53",
		own + "nameserver 127.0.0.1\nnameserver 169.254.0.53\nnameserver fe80::1%vmbr0\nnameserver 0.0.0.0\n" + tailscale: "",
		own + "nameserver 127.0.0.53\n-- run/systemd/resolve/resolv.conf --\nnameserver 192.0.2.53\n":                     "192.0.2.53",
		own + tailscale + "-- etc/resolv.pre-tailscale-backup.conf --\nnameserver 192.0.2.1\n":                            "192.0.2.1",
	} {
		if got := strings.Join(newTestHost(t, networked+files).Observe(now).GetDnsServers(), " "); got != want {
			t.Errorf("%s\ngot %q, want %q", files, got, want)
		}
	}
}

func TestDNSServerInDockerOrBehindVPNIsNotReported(t *testing.T) {
	const files = "-- proc/net/route --\nvmbr0 00000000 010200C0 0003 0 0 0 00000000\nwg0 006433C6 00000000 0001 0 0 0 00FFFFFF\n" +
		"-- etc/resolv.conf --\nnameserver 198.51.100.53\nnameserver 203.0.113.53\n"
	if got := strings.Join(newTestHost(t, files).Observe(now).GetDnsServers(), " "); got != "203.0.113.53" {
		t.Errorf("DNS servers = %q, want 203.0.113.53", got)
	}
}

func TestProbesReachEveryMachineOfAVLAN(t *testing.T) {
	h := newTestHost(t, networked)
	for _, want := range [][]arp.Port{
		{{Name: "vmbr0"}},
		{{Name: "vmbr0", VLAN: 20}},
		{{Name: "vmbr0", VLAN: 30}, {Name: "eno1", VLAN: 30}, {Name: "tap100i0"}},
		{{Name: "vmbr1"}},
		{{Name: "vmbr1", VLAN: 30}, {Name: "vmbr1v30"}},
		{{Name: "vmbr2", VLAN: 30}},
	} {
		link, err := h.Link(want[0].Name, want[0].VLAN)
		diff := cmp.Diff(want, link.Ports)
		if err != nil {
			t.Fatalf("%v: Link: %v", want[0], err)
		}
		if diff != "" {
			t.Errorf("%v: ports (-want +got):\n%s", want[0], diff)
		}
	}
}

func TestBridgeThatCannotAnswerIsNotProbed(t *testing.T) {
	for text, want := range map[string]string{
		strings.Replace(networked, "eno1/carrier --\n1", "eno1/carrier --\n0", 1):           "bridge vmbr0 has no carrier on eno1",
		strings.Replace(networked, "vmbr0/operstate --\nup", "vmbr0/operstate --\ndown", 1): "bridge vmbr0 is down; on its host: ifup vmbr0",
	} {
		_, err := newTestHost(t, text).Link("vmbr0", 0)
		if !errors.Is(err, errdefs.ErrRefused) {
			t.Fatalf("Link: got %v, want ErrRefused", err)
		}
		if got := err.Error(); got != want {
			t.Errorf("error = %v, want %v", got, want)
		}
	}
}
