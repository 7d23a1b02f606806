package status

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// hostNetwork is a subnet that a host has on the bridge and in the VLAN of a network.
type hostNetwork struct {
	host    *inventory.Host
	subnet  netip.Prefix
	gateway string // empty if the default route is elsewhere
}

// changedNetworks compares the subnets and gateways that were taken from the hosts with those that the hosts have now. A value
// that the Spec sets may differ on purpose.
func changedNetworks(s Spec) (all []*controllerv1.ChangedNetwork) {
	if s.Written == nil || s.Written.Open == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.Assessed.Spec.Networks)) {
		if changed := compareNetwork(s, s.Assessed.Spec.Networks[name]); changed != nil {
			all = append(all, changed)
		}
	}
	return all
}

// compareNetwork returns how a network differs from the hosts, or nil. One host that still matches is enough.
func compareNetwork(s Spec, n *spec.Network) *controllerv1.ChangedNetwork {
	current := hostNetworks(s.Assessed, n)
	routed := slices.IndexFunc(current, func(h hostNetwork) bool { return h.gateway != "" })
	fixed, unreachable := guestsInNetwork(s.Assessed, n)
	if routed < 0 {
		return nil
	}

	isOutside := func(a netip.Addr) bool {
		return !slices.ContainsFunc(current, func(h hostNetwork) bool { return h.subnet.Contains(a) })
	}
	overlaps := slices.ContainsFunc(current, func(h hostNetwork) bool { return h.subnet.Overlaps(n.Subnet) })
	sameGateway := slices.ContainsFunc(current, func(h hostNetwork) bool { return h.gateway == n.Gateway.String() })
	written := cmp.Or(s.Written.Networks[n.Name], &spec.Network{})
	tookGateway := len(fixed) > 0 && n.Gateway != written.Gateway

	now := current[routed]
	changed := &controllerv1.ChangedNetwork{Name: n.Name, OutsideSubnet: true, UnreachableGuests: unreachable}
	var text string
	switch {
	case n.Subnet != written.Subnet && (!overlaps || slices.ContainsFunc(fixed, isOutside)):
		text = fmt.Sprintf("the guests are in %s, but %s now has the subnet %s", n.Subnet, now.host.Name, now.subnet)
	case tookGateway && !sameGateway:
		text = fmt.Sprintf("the guests use the gateway %s, but %s now uses %s in %s", n.Gateway, now.host.Name, now.gateway, now.subnet)
		changed.OutsideSubnet = isOutside(n.Gateway)
	default:
		return nil
	}

	changed.Note = blocker.Info(text).With(followHostFix(s, n, now, changed.GetOutsideSubnet())).Note("", "")
	return changed
}

func hostNetworks(st *assess.State, n *spec.Network) (all []hostNetwork) {
	for _, h := range st.Fleet.SortedHosts {
		bridge, _ := h.Want.Bridge(n.Name)
		for _, own := range h.Bridges[bridge].GetNetworks() {
			address, err := netip.ParsePrefix(own.GetAddress())
			if err == nil && int(own.GetVlan()) == n.VLAN {
				all = append(all, hostNetwork{host: h, subnet: address.Masked(), gateway: own.GetGateway()})
			}
		}
	}
	return all
}

// guestsInNetwork returns the fixed addresses in a network, and the guests that their hosts cannot reach through it.
func guestsInNetwork(st *assess.State, n *spec.Network) (fixed []netip.Addr, unreachable []string) {
	for _, g := range st.Guests {
		for i, nic := range g.SpecEntry.NICs {
			if nic.Network != n.Name {
				continue
			}
			if nic.Address.IsValid() {
				fixed = append(fixed, nic.Address.Addr())
			}
			if i == 0 && g.IsOffNetwork() {
				unreachable = append(unreachable, g.Name)
			}
		}
	}
	return fixed, unreachable
}

// followHostFix returns the edits that give a network the gateway and the DNS servers of a host, and its subnet if that is new.
func followHostFix(s Spec, n *spec.Network, now hostNetwork, newSubnet bool) remediation.Fix {
	prefix := "networks." + n.Name + "."
	set := func(key, value string) remediation.Fix {
		return remediation.Edit(prefix+key, value, prefix+key+" to "+value)
	}

	fix := set("gateway", now.gateway)
	fix.Purpose = "if the old router is gone, set " + fix.Purpose
	if newSubnet || slices.Contains(n.DNS, n.Gateway) {
		// The host itself may still name the old router.
		servers := xslices.Without(now.host.Obs.GetDnsServers(), func(a string) bool { return a == n.Gateway.String() })
		fix = fix.FollowedBy(set("dns", "["+cmp.Or(strings.Join(servers, ", "), now.gateway)+"]"))
	}
	if newSubnet {
		fix = fix.FollowedBy(set("subnet", now.subnet.String()))
		for _, key := range keysWithAddresses(s, n) {
			fix = fix.FollowedBy(remediation.Edit(key, "", "move "+key+" into that subnet"))
		}
	}
	return fix.Then(remediation.Apply, "-f", s.Assessed.File())
}

// keysWithAddresses returns the keys in which the user has chosen addresses of a network.
func keysWithAddresses(s Spec, n *spec.Network) (keys []string) {
	if len(s.Written.Open.Ranges[n.Name]) > 0 {
		keys = append(keys, "networks."+n.Name+".range")
	}
	for _, name := range s.Written.GuestNames() {
		for i, nic := range s.Written.Guests[name].NICs {
			if n.Subnet.Contains(nic.Address.Addr()) {
				keys = append(keys, fmt.Sprintf("guests.%s.networks[%d].ip", name, i))
			}
		}
	}
	if k := s.Written.K3s; k != nil && n.Subnet.Contains(k.VIP) {
		keys = append(keys, "k3s.endpoint.vip")
	}
	return keys
}
