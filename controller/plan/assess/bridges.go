package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// CheckBridges adds what is wrong with the bridges of the guest's interfaces. Proxmox notices a missing
// bridge only when the VM starts, so this check precedes both a creation and a start.
func CheckBridges(st *State, g *Guest, f *block.Reasons) {
	h := g.Host
	if !fact.IsYes(h.Obs.GetBridgesKnown()) {
		f.Unknown("the bridges of %s are unknown%s", h.Name, block.Because(h.Obs.GetBridgesKnown()))
		return
	}
	done := map[string]bool{}
	for _, nic := range g.Want.NICs {
		if done[nic.Network] {
			continue
		}
		done[nic.Network] = true
		key := "hosts." + h.Name + ".bridges." + nic.Network
		name, ok := h.Want.Bridge(nic.Network)
		if !ok {
			f.Refuse("network %q is mapped to no bridge of %s\n%s", nic.Network, h.Name, st.CorrectAdvice(key))
			continue
		}
		b := h.Bridges[name]
		if b == nil {
			f.Refuse("bridge %s does not exist\n  network %q of host %s is mapped to %s; the host has %s\n  %s",
				name, nic.Network, h.Name, name, bridgeList(h.Obs.GetBridges()), st.CorrectAdvice(key))
			continue
		}
		checkBridge(st, h, b, nic.Network, f)
	}
}

func checkBridge(st *State, h *inventory.Host, b *homelabv1.Bridge, network string, f *block.Reasons) {
	n := st.Spec.Networks[network]
	mapped := fmt.Sprintf("network %q of host %s is mapped to %s; the host has %s\n  %s", network, h.Name, b.GetName(),
		bridgeList(h.Obs.GetBridges()), st.CorrectAdvice("hosts."+h.Name+".bridges."+network))
	judge := func(seen *homelabv1.Fact, what, not string) {
		switch {
		case fact.IsNo(seen):
			f.Refuse("bridge %s of %s %s\n  %s", b.GetName(), h.Name, not, mapped)
		case !fact.IsYes(seen):
			f.Unknown("it is unknown whether bridge %s of %s %s%s", b.GetName(), h.Name, what, block.Because(seen))
		}
	}
	judge(b.GetUp(), "is up", "is down")
	if fact.IsYes(b.GetUp()) {
		judge(b.GetCarrier(), "has a carrier", "has no port with a carrier")
	}
	if n == nil {
		return
	}
	if n.VLAN != 0 {
		judge(b.GetVlanAware(), "is VLAN-aware", fmt.Sprintf("is not VLAN-aware, and network %q has tag %d", n.Name, n.VLAN))
	}
	switch {
	case n.MTU == 0:
	case b.GetMtu() == 0:
		f.Unknown("the MTU of bridge %s of %s is unknown; network %q needs %d", b.GetName(), h.Name, n.Name, n.MTU)
	case int(b.GetMtu()) < n.MTU:
		f.Refuse("the MTU of bridge %s of %s is %d; network %q needs %d", b.GetName(), h.Name, b.GetMtu(), n.Name, n.MTU)
	}
}

func bridgeList(bridges []*homelabv1.Bridge) string {
	if len(bridges) == 0 {
		return "none"
	}
	words := make([]string, len(bridges))
	for i, b := range bridges {
		words[i] = b.GetName()
		switch {
		case fact.IsYes(b.GetUp()):
			words[i] += " (up)"
		case fact.IsNo(b.GetUp()):
			words[i] += " (down)"
		}
	}
	slices.Sort(words)
	return strings.Join(words, ", ")
}
