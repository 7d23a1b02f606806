package resolve

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// chooseVLAN returns the tag for a network that has none in the Spec, or 0. A network has a tag if all hosts that have an
// address in the network have that address in a VLAN.
func (r *resolver) chooseVLAN(n *spec.Network) int {
	if n.VLAN != 0 {
		return 0
	}
	if tag, kept := r.currentVLAN(n); kept {
		return tag
	}

	var all []attachment
	for _, h := range r.hosts {
		if meansWhatItSays := !r.open.FromHosts(n) && h.Want.Bridges[n.Name] != ""; meansWhatItSays {
			return 0
		}
		all = append(all, r.attachmentsInAnyVLAN(h, n)...)
	}
	if len(all) == 0 || slices.ContainsFunc(all, func(a attachment) bool { return a.vlan == 0 }) {
		return 0
	}

	first := all[0]
	tag := strconv.Itoa(all[0].vlan)
	for _, a := range all {
		switch {
		case a.vlan != first.vlan:
			r.addQuestion(fmt.Sprintf("network %s could be VLAN %d (%s on %s) or VLAN %d (%s on %s)", n.Name, first.vlan, first.subnet, first.host.Name, a.vlan, a.subnet, a.host.Name),
				tag, "networks", n.Name, "vlan")
		case fact.IsNo(a.host.Bridges[a.bridge].GetVlanAware()): // Proxmox would build a second bridge, which takes all frames with that tag
			r.addQuestion(fmt.Sprintf("%s has its address in VLAN %d on %s, which is not VLAN-aware: a guest with that tag could cut the host off\n"+
				"  make the bridge VLAN-aware in Proxmox, under System > Network", a.host.Name, a.vlan, a.bridge), "")
		}
	}

	r.result.New = append(r.result.New, newChoice("networks", n.Name, "vlan", tag, "as on "+first.host.Name))
	return first.vlan
}

// currentVLAN returns the tag that was assigned to a network, or 0 if a guest has an untagged interface there.
func (r *resolver) currentVLAN(n *spec.Network) (tag int, kept bool) {
	same := func(subnet netip.Prefix) bool {
		return cmp.Or(n.Subnet, subnet) == subnet && r.open.Ranges[n.Name].Within(subnet)
	}
	last := r.Last.Networks[n.Name]
	switch {
	case last != nil && !same(last.Subnet):
		return 0, false
	case last != nil && last.VLAN != 0:
		return last.VLAN, r.explicitVLAN(n.Name) == 0
	}

	return 0, slices.ContainsFunc(r.guests, func(g *guest) bool {
		nic := g.earlierInterface(n.Name, len(r.networks))
		address, err := netip.ParsePrefix(nic.GetAddress())
		byDHCP := err != nil
		return nic != nil && nic.GetVlan() == 0 && (byDHCP || same(address.Masked()))
	})
}

// explicitVLAN returns the tag that was set for a network in the last Spec, or 0.
func (r *resolver) explicitVLAN(network string) int {
	return cmp.Or(r.Written.Networks[network], &spec.Network{}).VLAN
}
