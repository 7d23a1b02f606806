package vm

import (
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestAGuestWithAStaticAddressAlwaysGetsAResolver(t *testing.T) {
	static := &homelabv1.Nic{Address: "192.0.2.20/24", Gateway: "192.0.2.1"}
	for _, c := range []struct {
		nic                  *homelabv1.Nic
		stated, ofHost, want string
		warns                bool
	}{
		{static, "192.0.2.2", "192.0.2.3", "192.0.2.2", false},
		{static, "", "192.0.2.3", "192.0.2.3", false},
		{static, "", "192.0.2.20", "192.0.2.1", true},
		{static, "", "", "192.0.2.1", true},
		{&homelabv1.Nic{}, "", "192.0.2.3", "", false},
	} {
		warned, o := false, &homelabv1.Observation{DnsServers: strings.Fields(c.ofHost)}
		hw := withResolvers(o, &homelabv1.Hardware{Nics: []*homelabv1.Nic{c.nic}, Dns: strings.Fields(c.stated)}, func(*homelabv1.Event) { warned = true })
		if strings.Join(hw.GetDns(), " ") != c.want || warned != c.warns {
			t.Errorf("%v: got %q, warned: %t", c, hw.GetDns(), warned)
		}
	}
}

func TestOnlyAWantedInterfaceGetsDHCP(t *testing.T) {
	have := []*homelabv1.Nic{{Mac: "ipv6", Address6: "2001:db8::20/64"}, {Mac: "dhcp"}, {Mac: "by hand"}, {Mac: "static", Address: "192.0.2.9/24"}}
	var got string
	for _, n := range configuredNics(have, []*homelabv1.Nic{{Network: "lan", Address: "2001:db8::20/64"}, {Network: "dmz"}}) {
		got += n.GetMac() + "=" + n.GetAddress() + " "
	}
	if got != "ipv6=2001:db8::20/64 dhcp= static=192.0.2.9/24 " {
		t.Error(got)
	}
}
