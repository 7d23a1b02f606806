package discover

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/bridge"
)

// link is one interface in the output of ip -j addr.
type link struct {
	Name  string `json:"ifname"`
	Infos []struct {
		Family string `json:"family"`
		Local  string `json:"local"`
		Bits   number `json:"prefixlen"`
		Scope  string `json:"scope"`
	} `json:"addr_info"`
}

// iface is one interface in the host's network configuration.
type iface struct {
	Name      string `json:"iface"`
	Type      string `json:"type"`
	Active    number `json:"active"`
	Method    string `json:"method"`
	CIDR      string `json:"cidr"`
	Gateway   string `json:"gateway"`
	OVSBridge string `json:"ovs_bridge"`
	OVSTag    number `json:"ovs_tag"`
}

// vlanOf returns the VLAN of a bridge in which the host has the interface dev: vmbr0.30, or an internal port
// of Open vSwitch.
func vlanOf(dev, bridge string, configured []iface) (vlan int, ok bool) {
	for _, c := range configured {
		if c.Name == dev && c.Type == "OVSIntPort" {
			return int(c.OVSTag.inRangeOrZero(4094)), c.OVSBridge == bridge
		}
	}
	if m := vlanForm.FindStringSubmatch(dev); m != nil && m[1] == bridge {
		vlan, _ = strconv.Atoi(m[2])
		return vlan, vlan <= 4094
	}
	return 0, false
}

// interfaces returns the host's configured interfaces, and the VNets of its SDN zones.
func (o outputs) interfaces() ([]iface, error) {
	var configured, bridges []iface
	if err := o.decode(network, &configured); err != nil {
		return nil, err
	}
	err := o.decode(vnets, &bridges)
	return append(configured, slices.DeleteFunc(bridges, func(b iface) bool { return b.Type != "vnet" })...), err
}

// parseNetworks reads the bridges from the host's configuration, and their addresses from the kernel. The two differ
// while changes are not applied, and only the kernel knows addresses from DHCP.
func (o outputs) parseNetworks(h *Host) error {
	configured, err := o.interfaces()
	if err != nil {
		return err
	}

	// Both commands are optional.
	var links []link
	var defaults []struct {
		Gateway string `json:"gateway"`
		Dev     string `json:"dev"`
	}
	kernel := o.decode(addresses, &links) == nil && len(links) > 0
	_ = o.decode(routes, &defaults)

	has := map[string][]netip.Prefix{}
	gateways := map[string]netip.Addr{}
	if kernel {
		for _, l := range links {
			has[l.Name] = h.addAddresses(l)
		}
	}
	for _, c := range configured {
		if p, err := netip.ParsePrefix(c.CIDR); err == nil && !kernel && isReachableAddress(p.Addr()) {
			has[c.Name] = append(has[c.Name], p)
			h.Addresses = append(h.Addresses, p.Addr())
		}
		if a, err := netip.ParseAddr(c.Gateway); err == nil && a.Zone() == "" {
			gateways[c.Name] = a
		}
	}
	for _, d := range defaults {
		if a, err := netip.ParseAddr(d.Gateway); err == nil && a.Zone() == "" {
			gateways[d.Dev] = a
		}
	}

	seen := map[string]bool{}
	devices := slices.Sorted(maps.Keys(has))
	for _, c := range configured {
		_, there := has[c.Name]
		isBridge := c.Type == "bridge" || c.Type == "OVSBridge" || c.Type == "vnet"
		switch {
		case seen[c.Name] || !isBridge:
			continue
		case !bridgeForm.MatchString(c.Name):
			h.Warnings = append(h.Warnings, fmt.Sprintf("bridge %q has a name that the Spec does not allow", Sanitize(c.Name)))
			continue
		case kernel && !there, !kernel && c.Active != 1:
			h.Warnings = append(h.Warnings, "bridge "+c.Name+" is configured, but not active")
			continue
		case !kernel && c.Method == "dhcp":
			h.Warnings = append(h.Warnings, "bridge "+c.Name+" gets its address by DHCP, which only --from-hosts can read")
		}

		seen[c.Name] = true
		b := &homelabv1.Bridge{Name: c.Name, Networks: appendNets(nil, 0, has[c.Name], gateways[c.Name])}
		for _, dev := range devices {
			if vlan, ok := vlanOf(dev, c.Name, configured); ok {
				b.Networks = appendNets(b.Networks, vlan, has[dev], gateways[dev])
			}
		}
		h.Bridges = append(h.Bridges, b)
	}

	slices.SortFunc(h.Bridges, func(a, b *homelabv1.Bridge) int { return strings.Compare(a.GetName(), b.GetName()) })
	slices.SortFunc(h.Addresses, netip.Addr.Compare)
	h.Addresses = slices.Compact(h.Addresses)
	return nil
}

// addAddresses adds the addresses of an interface to h, and returns them with their prefixes.
func (h *Host) addAddresses(l link) []netip.Prefix {
	all := []netip.Prefix{}
	for _, i := range l.Infos {
		a, err := netip.ParseAddr(i.Local)
		if err != nil || a.Zone() != "" || !isReachableAddress(a) {
			continue
		}
		h.Addresses = append(h.Addresses, a)
		if p := netip.PrefixFrom(a, int(i.Bits.inRangeOrZero(128))); p.IsValid() {
			all = append(all, p)
		}
	}
	return all
}

// ownLoopback holds the IPv4 addresses that a host gives to itself. The hosts of a lab use the rest of 127/8.
var ownLoopback = netip.MustParsePrefix("127.0.0.0/16")

// isReachableAddress reports whether other machines can reach an address.
func isReachableAddress(a netip.Addr) bool {
	namesOneMachine := a.IsValid() && !a.IsUnspecified() && !a.IsMulticast() && !a.Is4In6()
	onlyLocal := ownLoopback.Contains(a) || a == netip.IPv6Loopback() || a.IsLinkLocalUnicast()
	return namesOneMachine && !onlyLocal
}

// appendNets appends a host's addresses in the IPv4 networks that are usable for guests.
func appendNets(all []*homelabv1.HostNetwork, vlan int, addresses []netip.Prefix, gateway netip.Addr) []*homelabv1.HostNetwork {
	for _, p := range addresses {
		if !bridge.IsGuestSubnet(p) {
			continue
		}
		n := &homelabv1.HostNetwork{Address: p.String(), Vlan: int32(vlan)}
		if bridge.IsHostAddress(p, gateway) {
			n.Gateway = gateway.String()
		}
		all = append(all, n)
	}
	return all
}
