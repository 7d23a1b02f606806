package bridge_test

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/bridge"
)

func TestRefusalsMatchProxmox(t *testing.T) {
	const linux, vnet = homelabv1.BridgeKind_BRIDGE_KIND_LINUX, homelabv1.BridgeKind_BRIDGE_KIND_VNET
	plain := func(kind homelabv1.BridgeKind, ports ...string) *homelabv1.Bridge {
		return &homelabv1.Bridge{Name: "vmbr0", Kind: kind, Ports: ports, Up: fact.Yes(""), Carrier: fact.Nof("none"), VlanAware: fact.Nof("no"), Mtu: 1500}
	}
	aware := plain(vnet)
	down := plain(linux, "eno1")
	aware.VlanAware = fact.Yes("")
	down.Up = fact.Nof("down")
	tagged := &homelabv1.Nic{Vlan: 20}
	trunks := &homelabv1.Nic{Options: map[string]string{"trunks": "10;20"}}

	for _, c := range []struct {
		name   string
		bridge *homelabv1.Bridge
		nic    *homelabv1.Nic
		first  bool
		want   string
	}{
		{name: "a tag on the installer's bridge", bridge: plain(linux, "eno1"), nic: tagged, first: true, want: ""},
		{name: "no port", bridge: plain(linux), nic: nil, first: true, want: ""},
		{name: "a tag without a port", bridge: plain(linux), nic: tagged, first: true, want: "it has no port"},
		{
			name: "a tag on a USB adapter", bridge: plain(linux, "enx001122334455"), nic: tagged, first: true,
			want: "enx001122334455.20 is too long",
		},
		{name: "a tag on a VNet", bridge: plain(vnet, "vmbr0.10"), nic: tagged, first: true, want: "SDN VNet"},
		{name: "a tag on a VLAN-aware VNet", bridge: aware, nic: tagged, first: true, want: ""},
		{name: "trunks", bridge: plain(linux, "eno1"), nic: trunks, first: true, want: "trunks"},
		{name: "trunks on a VLAN-aware bridge", bridge: aware, nic: trunks, first: true, want: ""},
		{name: "the bridge's MTU", bridge: aware, nic: &homelabv1.Nic{Mtu: 1}, first: true, want: ""},
		{name: "a larger MTU", bridge: aware, nic: &homelabv1.Nic{Mtu: 9000}, first: true, want: "has MTU 1500"},
		{name: "the first bridge is down", bridge: down, nic: nil, first: true, want: "is down"},
		{name: "another bridge is down", bridge: down, nic: nil, first: false, want: ""},
	} {
		if got := bridge.WhyRefused(c.bridge, c.nic, c.first); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
