package assess

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/bridge"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// CheckBridges adds what is wrong with the bridges of the guest's interfaces. Proxmox notices a missing
// bridge only when the VM starts, so this check precedes both a creation and a start.
func CheckBridges(st *State, g *Guest, f *blocker.Reasons) {
	h := g.Host
	if !fact.IsYes(h.Obs.GetBridgesKnown()) {
		f.Unknown("the bridges of %s are unknown%s", h.Name, blocker.ReasonSuffix(h.Obs.GetBridgesKnown()))
		return
	}

	for i, nic := range g.Want.NICs {
		key := "hosts." + h.Name + ".bridges." + nic.Network
		name, ok := h.Want.Bridge(nic.Network)
		if !ok {
			f.Refuse("network %q is not mapped to a bridge on %s", nic.Network, h.Name).AddFixes(st.CorrectKeyFix(key))
			continue
		}

		var fault string
		if b := h.Bridges[name]; b == nil {
			fault = "does not exist"
		} else if why := bridge.WhyRefused(b, wantedNIC(st, nic), i == 0); why != "" {
			fault = "of " + h.Name + " " + why
		} else {
			checkSecondTag(g, b, wantedNIC(st, nic), f)
			continue
		}
		f.AddOnce(blocker.Refused(fmt.Sprintf("bridge %s %s\n  network %q of host %s is mapped to %s; the host has %s",
			name, fault, nic.Network, h.Name, name, bridge.List(h.Obs.GetBridges()))).With(st.CorrectKeyFix(key)))
	}
}

// checkSecondTag refuses a tag that the bridge adds itself, unless the guest may have it there already.
func checkSecondTag(g *Guest, b *homelabv1.Bridge, want *homelabv1.Nic, f *blocker.Reasons) {
	why := bridge.WhyDoubleTagged(b, int(want.GetVlan()))
	if why == "" {
		return
	}
	exists := g.VM != nil || g.Record.Lifecycle().VM == records.HasVM
	stays := cmp.Or(g.Record.Host, g.Host.Name) == g.Host.Name
	has := cmp.Or(g.VM.GetHardware(), g.Record.Applied)
	same := func(n *homelabv1.Nic) bool { return n.GetBridge() == b.GetName() && n.GetVlan() == want.GetVlan() }
	if exists && stays && (has == nil || slices.ContainsFunc(has.GetNics(), same)) {
		return
	}
	key := "networks." + want.GetNetwork() + ".vlan"
	f.AddOnce(blocker.Refused(fmt.Sprintf("bridge %s of %s %s", b.GetName(), g.Host.Name, why)).With(remediation.Edit(key, "", "remove "+key+", or use another bridge")))
}

func wantedNIC(st *State, nic spec.NIC) *homelabv1.Nic {
	want := &homelabv1.Nic{Network: nic.Network, Options: nic.Options}
	if n := st.Spec.Networks[nic.Network]; n != nil {
		want.Vlan = int32(n.VLAN)
		want.Mtu = int32(n.MTU)
	}
	return want
}

// BridgeWarnings names the bridges on which the guest starts, but may not be reached. They are no refusals, because
// a cable can be plugged in, and a router can be a VM.
func BridgeWarnings(st *State, g *Guest) (warnings []string) {
	for i, nic := range g.Want.NICs {
		name, _ := g.Host.Want.Bridge(nic.Network)
		var text string
		switch b := g.Host.Bridges[name]; {
		case fact.IsNo(b.GetUp()):
			text = "is down\nto bring it up, on " + g.Host.Name + ": ifup " + name
		case !bridge.IsIsolated(b) && fact.IsNo(b.GetCarrier()):
			text = "has no connected port"
		case hostsVLAN(b, st.Spec.Networks[nic.Network]) != 0:
			text = fmt.Sprintf("has this subnet in VLAN %d, but the guest has no VLAN tag\nif the guest needs the tag, set networks.%s.vlan: %[1]d", hostsVLAN(b, st.Spec.Networks[nic.Network]), nic.Network)
		case !bridge.IsIsolated(b) || i > 0:
		case fact.IsNo(b.GetRouted()):
			text = "has no port, and the host has no address on it\nthe host agent can reach the guest only through a router"
		case g.Want.IsK3sNode() && spansHosts(st, g):
			text = "has no port\nnodes on other hosts need a route to this node, without NAT"
		}

		if text != "" {
			warnings = append(warnings, fmt.Sprintf("bridge %s of %s %s", name, g.Host.Name, text))
		}
	}
	return slices.Compact(warnings)
}

// hostsVLAN returns the tag with which a host is in the subnet of an untagged network, or 0.
func hostsVLAN(b *homelabv1.Bridge, n *spec.Network) int32 {
	for _, own := range b.GetNetworks() {
		if address, _ := netip.ParsePrefix(own.GetAddress()); n != nil && n.VLAN == 0 && address.Masked() == n.Subnet {
			return own.GetVlan()
		}
	}
	return 0
}

// spansHosts reports whether the cluster may have a node on another host than the guest's.
func spansHosts(st *State, g *Guest) bool {
	return st.JoinsExisting() || slices.ContainsFunc(st.Guests, func(other *Guest) bool { return other.Want.IsK3sNode() && other.Want.Host != g.Host.Name })
}
