package host

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/homeiac/homelab/agent/arp"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
)

// Link describes how the host reaches the machines in one VLAN of a bridge.
type Link struct {
	// MAC is that of the bridge.
	MAC net.HardwareAddr
	// Ports reach all those machines with a broadcast. The first is the bridge.
	Ports []arp.Port
	// Own are the host's addresses. Linux answers for each of them on every interface, but not to the host itself.
	Own []netip.Addr
}

// Link returns the link to a VLAN of a bridge; 0 is the untagged one. It refuses a bridge from which no answer can
// come, because a missing answer would then prove nothing.
func (h *Host) Link(name string, vlan uint16) (Link, error) {
	bridges, known := h.bridges()
	i := slices.IndexFunc(bridges, func(b *homelabv1.Bridge) bool { return b.GetName() == name })
	switch {
	case !fact.IsYes(known):
		return Link{}, errdefs.Errorf(errdefs.ErrUnavailable, "the bridges cannot be listed: %s", known.GetReason())
	case i < 0:
		return Link{}, errdefs.Errorf(errdefs.ErrNotFound, "there is no bridge %s", name)
	case fact.IsNo(bridges[i].GetUp()):
		return Link{}, errdefs.Errorf(errdefs.ErrRefused, "bridge %s is down; on its host: ifup %[1]s", name)
	case len(bridges[i].GetPorts()) > 0 && fact.IsNo(bridges[i].GetCarrier()):
		return Link{}, errdefs.Errorf(errdefs.ErrRefused, "bridge %s has %s", name, bridges[i].GetCarrier().GetReason())
	}

	l := Link{Ports: append([]arp.Port{{Name: name, VLAN: vlan}}, h.portsToVLAN(bridges[i], vlan)...)}
	text, err := h.readText(netFolder, name, "address")
	if err == nil {
		l.MAC, err = net.ParseMAC(text)
	}
	if err == nil {
		l.Own, err = h.ownAddresses()
	}
	if err != nil {
		return Link{}, errdefs.Errorf(errdefs.ErrUnavailable, "bridge %s: %s", name, h.errorText(err))
	}
	return l, nil
}

// portsToVLAN returns the interfaces that reach what a tagged frame from the bridge itself does not.
func (h *Host) portsToVLAN(b *homelabv1.Bridge, vlan uint16) []arp.Port {
	own := slices.ContainsFunc(b.GetNetworks(), func(n *homelabv1.HostNetwork) bool { return n.GetVlan() == int32(vlan) })
	switch {
	case vlan == 0:
		return nil
	case !fact.IsYes(b.GetVlanAware()):
		// Proxmox puts the guests of that VLAN on a bridge of their own.
		return []arp.Port{{Name: fmt.Sprintf("%sv%d", b.GetName(), vlan)}}
	case own:
		return nil
	}

	// A VLAN-aware bridge drops the host's frames for a VLAN in which the host has no interface, so they go to each
	// port directly. sysfs does not say which VLAN a guest is in: all guests are asked.
	entries, _ := os.ReadDir(h.Path(netFolder, b.GetName(), "brif")) // Open vSwitch has none, and drops nothing
	var ports []arp.Port
	for _, e := range entries {
		p := arp.Port{Name: e.Name()}
		if slices.Contains(b.GetPorts(), p.Name) {
			p.VLAN = vlan
		}
		ports = append(ports, p)
	}
	return ports
}
