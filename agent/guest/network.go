package guest

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// NetworkData is the input for a guest's cloud-init network data. That of Proxmox renames each interface, which fails
// where the initramfs has brought it up (Ubuntu 26.04, cloud-init#6887). It also has the host's search domain, which
// pods inherit.
type NetworkData struct {
	Nics        []*homelabv1.Nic
	DNS, Search []string
	// DHCPByMAC makes the MAC the DHCP client id. Some servers miss a reservation with the default of systemd-networkd.
	DHCPByMAC bool
}

// Render returns network data of version 2, which finds each interface by its MAC. All values are quoted, because
// cloud-init's YAML reads a MAC without letters as a number.
func (n NetworkData) Render() []byte {
	var b strings.Builder
	b.WriteString("version: 2\nethernets:\n")
	for i, nic := range n.Nics {
		// The key renames nothing. Without netplan, old versions of cloud-init take it for the interface's present name.
		fmt.Fprintf(&b, "  eth%d:\n    match:\n      macaddress: %q\n", i, strings.ToLower(nic.GetMac()))
		writeAddresses(&b, nic)
		if n.DHCPByMAC && nic.GetAddress() == "" {
			b.WriteString("    dhcp-identifier: mac\n")
		}
		if len(n.DNS)+len(n.Search) > 0 {
			b.WriteString("    nameservers:\n" + listLine("      addresses", n.DNS) + listLine("      search", n.Search))
		}
	}
	return []byte(b.String())
}

func writeAddresses(b *strings.Builder, nic *homelabv1.Nic) {
	if nic.GetAddress() == "" {
		b.WriteString("    dhcp4: true\n")
	}
	b.WriteString(listLine("    addresses", strings.Fields(nic.GetAddress()+" "+nic.GetAddress6())))
	b.WriteString(defaultRoute(nic.GetAddress(), nic.GetGateway()) + defaultRoute(nic.GetAddress6(), nic.GetGateway6()))
}

// defaultRoute returns the lines for a gateway, or "". It avoids the word default, which not every renderer of
// cloud-init reads, and the deprecated gateway4. gateway6 is deprecated too, but without netplan, cloud-init 22.4
// turns a route to ::/0 into one to ::/64.
func defaultRoute(address, gateway string) string {
	own, _ := netip.ParsePrefix(address) // empty with DHCP
	via, _ := netip.ParseAddr(gateway)
	switch {
	case !own.IsValid() || !via.IsValid():
		return ""
	case via.Is6():
		return fmt.Sprintf("    gateway6: %q\n", via)
	}
	route := fmt.Sprintf("    routes:\n      - to: %q\n        via: %q\n", "0.0.0.0/0", via)
	if !own.Contains(via) {
		route += "        on-link: true\n"
	}
	return route
}

// listLine returns a key with its list, or "" for an empty list.
func listLine(key string, values []string) string {
	if len(values) == 0 {
		return ""
	}
	quoted := make([]string, len(values))
	for i, v := range values {
		quoted[i] = strconv.Quote(v)
	}
	return key + ": [" + strings.Join(quoted, ", ") + "]\n"
}
