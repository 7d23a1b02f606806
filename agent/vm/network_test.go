package vm

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
)

func TestGuestWithStaticAddressAlwaysGetsResolver(t *testing.T) {
	static := &homelabv1.Nic{Address: "192.0.2.20/24", Gateway: "192.0.2.1"}
	for _, c := range []struct {
		nic                    *homelabv1.Nic
		explicit, ofHost, want string
		warns                  bool
	}{
		{nic: static, explicit: "192.0.2.2", ofHost: "192.0.2.3", want: "192.0.2.2", warns: false},
		{nic: static, explicit: "", ofHost: "192.0.2.3", want: "192.0.2.3", warns: false},
		{nic: static, explicit: "", ofHost: "192.0.2.20", want: "192.0.2.1", warns: true},
		{nic: static, explicit: "", ofHost: "", want: "192.0.2.1", warns: true},
		{nic: &homelabv1.Nic{}, explicit: "", ofHost: "192.0.2.3", want: "", warns: false},
	} {
		warned := false
		o := &homelabv1.Observation{DnsServers: strings.Fields(c.ofHost)}
		hw := withResolvers(o, &homelabv1.Hardware{Nics: []*homelabv1.Nic{c.nic}, Dns: strings.Fields(c.explicit)}, func(*homelabv1.Event) { warned = true })
		if got := strings.Join(hw.GetDns(), " "); got != c.want {
			t.Errorf("%v: dns = %v, want %v", c, got, c.want)
		}
		if warned != c.warns {
			t.Errorf("%v: warned = %v, want %v", c, warned, c.warns)
		}
	}
}

func TestDHCPIsOnlyForWantedInterfaces(t *testing.T) {
	have := []*homelabv1.Nic{{Mac: "ipv6", Address6: "2001:db8::20/64"}, {Mac: "dhcp"}, {Mac: "by hand"}, {Mac: "static", Address: "192.0.2.9/24"}}
	var got string
	for _, n := range configuredNics(have, []*homelabv1.Nic{{Network: "lan", Address: "2001:db8::20/64"}, {Network: "dmz"}}) {
		got += n.GetMac() + "=" + n.GetAddress() + " "
	}
	if want := "ipv6=2001:db8::20/64 dhcp= static=192.0.2.9/24 "; got != want {
		t.Errorf("interfaces = %q, want %q", got, want)
	}
}

func TestSystemDiskKeepsItsDHCPClientID(t *testing.T) {
	const earlier = "5f0c1d52-7a3e-4b8a-9c11-0d2e3f4a5b6c"
	byMAC := mark.WithDHCPByMAC(earlier)
	for _, c := range []struct {
		vm, disk, address string
		want              bool
	}{{vm: byMAC, disk: "", address: "", want: true}, {vm: earlier, disk: "", address: "", want: false}, {vm: byMAC, disk: earlier, address: "", want: false}, {vm: earlier, disk: byMAC, address: "", want: true}, {vm: byMAC, disk: "", address: "192.0.2.5/24", want: false}} {
		want := &homelabv1.GuestWant{Identity: &homelabv1.Identity{Uuid: c.vm}, DiskUuid: c.disk}
		if text := string(networkData(want, []*homelabv1.Nic{{Address: c.address}}, nil)); strings.Contains(text, "dhcp-identifier: mac") != c.want {
			t.Errorf("%+v: want DHCP by MAC to be %v in:\n%v", c, c.want, text)
		}
	}
}
