package resolve

import (
	"net/netip"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/spec"
)

// ExplicitAddressProbes returns the probes for the addresses that are set in a complete Spec, and used for the first time.
// chosen holds the choices that completed the Spec, or is nil. Resolve requests the probes for the assigned addresses.
func ExplicitAddressProbes(sp *spec.Spec, chosen *spec.Choices, guests map[string]records.Guest) (probes []Probe) {
	places := map[[2]string]int{} // in probes, by host and network
	add := func(host, network string, a netip.Addr) {
		h := sp.Hosts[host]
		if !a.Is4() || h == nil || h.Bridges[network] == "" {
			return
		}

		i, ok := places[[2]string{host, network}]
		if !ok {
			i = len(probes)
			places[[2]string{host, network}] = len(probes)
			probes = append(probes, Probe{Host: host, Bridge: h.Bridges[network], VLAN: sp.Networks[network].VLAN})
		}
		if !slices.Contains(probes[i].Addresses, a) {
			probes[i].Addresses = append(probes[i].Addresses, a)
		}
	}

	newVIP := assess.IsNewVIP(sp, guests)
	for _, name := range sp.GuestNames() {
		g := sp.Guests[name]
		rec := guests[name]
		for i, nic := range g.NICs {
			isChosen := chosen != nil && slices.Contains(chosen.Guests[name].IPs, nic.Address.String())
			if !isChosen && assess.IsNewAddress(g, i, &rec) {
				add(g.Host, nic.Network, nic.Address.Addr())
			}
			if newVIP && g.IsServer() && sp.Networks[nic.Network].Subnet.Contains(sp.K3s.VIP) {
				add(g.Host, nic.Network, sp.K3s.VIP)
			}
		}
	}
	return probes
}

// GuestProbes returns the probes for the fixed addresses of a guest in a complete Spec.
func GuestProbes(sp *spec.Spec, g *spec.Guest) (probes []Probe) {
	for _, nic := range g.NICs {
		if a, bridge := nic.Address.Addr(), sp.Hosts[g.Host].Bridges[nic.Network]; a.Is4() && bridge != "" {
			probes = append(probes, Probe{Host: g.Host, Bridge: bridge, VLAN: sp.Networks[nic.Network].VLAN, Addresses: []netip.Addr{a}})
		}
	}
	return probes
}
