package resolve

import (
	"net/netip"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/bridge"
	"github.com/homeiac/homelab/internal/spec"
)

// resolversOf returns the DNS servers of a host that its guests in a network reach too. The agent has left out those on the
// host itself and behind tunnels. A guest may have no IPv6 address, and no route to another bridge without a port.
func resolversOf(h *host, n *spec.Network) (all []netip.Addr) {
	for _, server := range h.Obs.GetDnsServers() {
		a, _ := netip.ParseAddr(server)
		hostOnly := slices.ContainsFunc(h.Obs.GetBridges(), func(b *homelabv1.Bridge) bool {
			return bridge.Isolated(b) && slices.ContainsFunc(b.GetNetworks(), func(own *homelabv1.HostNetwork) bool {
				subnet, _ := netip.ParsePrefix(own.GetAddress())
				return subnet.Contains(a)
			})
		})
		if a.Is4() && (n.Subnet.Contains(a) || !hostOnly) {
			all = append(all, a)
		}
	}
	return all
}

// askForDNS asks if a new guest would get no DNS server: not by DHCP, not from the Spec, and not from its host.
func (r *resolver) askForDNS() {
	for _, g := range r.guests {
		if g.earlier.exists() || g.earlier.vmHost != "" || g.waits.Blocks() || r.getsDNS(g) {
			continue
		}
		h, n := g.host, r.networks[g.NICs[0].Network]
		if n.Gateway.IsValid() && h.Obs.GetReportsNetworks() && len(resolversOf(h, n)) == 0 {
			r.ask("network "+n.Name+" has no DNS server: "+h.Name+" uses none that its guests can reach", "["+n.Gateway.String()+"]", "networks", n.Name, "dns")
		}
	}
}

func (r *resolver) getsDNS(g *guest) bool {
	for i, nic := range g.NICs {
		chosen := i < len(g.choice.IPs) && g.choice.IPs[i] != "" && g.choice.IPs[i] != dhcp
		if fixed := nic.Address.IsValid() || chosen; !fixed || len(r.networks[nic.Network].DNS) > 0 {
			return true
		}
	}
	return false
}
