package host

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

const netFolder = "sys/class/net"

// guestPorts are the name prefixes of the interfaces that Proxmox creates for guests and their
// firewalls. Their carrier says nothing about the physical network.
var guestPorts = []string{"tap", "veth", "fwpr", "fwln"}

// bridges lists the bridges. A Linux bridge is an interface with a folder named bridge, and so is an SDN VNet.
func (h *Host) bridges() ([]*homelabv1.Bridge, *homelabv1.Fact) {
	entries, err := os.ReadDir(h.Path(netFolder))
	if err != nil {
		return nil, fact.Unknownf("%s", h.errorText(err))
	}

	sdn, _ := readFile(h.Path(parse.VNetsFile)) // missing without SDN
	configured := h.interfacesFiles()
	// In sysfs, an Open vSwitch bridge looks like any other interface.
	vnets := parse.VNets(sdn)
	ovs := parse.OVSBridges(configured)
	routes, routesErr := h.routes()
	networks := h.networks(routes, configured)

	var out []*homelabv1.Bridge
	for _, e := range entries {
		var b *homelabv1.Bridge
		switch _, err := os.Stat(h.Path(netFolder, e.Name(), "bridge")); {
		case err == nil:
			b = h.linuxBridge(e.Name())
		case slices.Contains(ovs, e.Name()):
			b = ovsBridge(e.Name())
		default:
			continue
		}

		if slices.Contains(vnets, e.Name()) {
			b.Kind = homelabv1.BridgeKind_BRIDGE_KIND_VNET
		}
		if v, err := h.readText(netFolder, e.Name(), "mtu"); err == nil {
			n, _ := strconv.ParseInt(v, 10, 32) // 0 is unknown
			b.Mtu = int32(n)
		}
		switch {
		case routesErr != nil:
		case slices.ContainsFunc(routes, func(r route) bool { return r.dev == e.Name() }):
			b.Routed = fact.Yes("")
		default:
			b.Routed = fact.Nof("no route")
		}
		b.Networks = networks[e.Name()]
		out = append(out, b)
	}
	return out, fact.Yes("")
}

// interfacesFiles returns the host's network configuration as one text.
func (h *Host) interfacesFiles() []byte {
	files, _ := filepath.Glob(h.Path("etc/network/interfaces.d/*")) // the pattern is valid
	var all []byte
	for _, file := range append(files, h.Path("etc/network/interfaces")) {
		data, _ := readFile(file) // an unreadable file configures nothing
		all = append(append(all, data...), '\n')
	}
	return all
}

// ovsBridge describes an Open vSwitch bridge. It forwards whatever the state of the interface with its name, which
// is only the host's own port.
func ovsBridge(name string) *homelabv1.Bridge {
	return &homelabv1.Bridge{
		Name: name, Kind: homelabv1.BridgeKind_BRIDGE_KIND_OVS, Up: fact.Yes(""), VlanAware: fact.Yes(""),
		Carrier: fact.Unknownf("only Open vSwitch knows its ports"),
	}
}

func (h *Host) linuxBridge(name string) *homelabv1.Bridge {
	ports, portsErr := h.outerPorts(name)
	b := &homelabv1.Bridge{Name: name, Kind: homelabv1.BridgeKind_BRIDGE_KIND_LINUX, Ports: ports, Up: h.bridgeUpFact(name)}
	if portsErr != nil {
		b.Carrier = fact.Unknownf("%s", h.errorText(portsErr))
	} else {
		b.Carrier = h.carrierFact(ports)
	}

	switch v, err := h.readText(netFolder, name, "bridge", "vlan_filtering"); {
	case err != nil:
		b.VlanAware = fact.Unknownf("%s", h.errorText(err))
	case v == "1":
		b.VlanAware = fact.Yes("")
	default:
		b.VlanAware = fact.Nof("vlan_filtering is %s", v)
	}
	return b
}

// bridgeUpFact reports whether a bridge is up. A configured bridge without a connected port has the operstate
// "down" until its first guest starts; bridgeUpFact counts it as up.
func (h *Host) bridgeUpFact(name string) *homelabv1.Fact {
	state, err := h.readText(netFolder, name, "operstate")
	switch {
	case err != nil:
		return fact.Unknownf("%s", h.errorText(err))
	case state == "up" || state == "unknown": // the kernel's "unknown": up, without carrier detection
		return fact.Yes("")
	case h.isAdminUp(name):
		return fact.Yes("no connected port yet")
	}
	return fact.Nof("%s is %s", name, state)
}

// isAdminUp reports whether IFF_UP (0x1) is set.
func (h *Host) isAdminUp(name string) bool {
	v, err := h.readText(netFolder, name, "flags")
	if err != nil {
		return false
	}
	flags, err := strconv.ParseUint(strings.TrimPrefix(v, "0x"), 16, 64)
	return err == nil && flags&1 != 0
}

// outerPorts returns the bridge's ports that do not belong to guests.
func (h *Host) outerPorts(name string) ([]string, error) {
	entries, err := os.ReadDir(h.Path(netFolder, name, "brif"))
	if err != nil {
		return nil, err
	}
	var ports []string
	for _, e := range entries {
		guest := slices.ContainsFunc(guestPorts, func(p string) bool { return strings.HasPrefix(e.Name(), p) })
		if !guest {
			ports = append(ports, e.Name())
		}
	}
	return ports, nil
}

// carrierFact reports whether any of the ports has a carrier. Reading the carrier of an interface that
// is down fails with EINVAL, which counts as no carrier.
func (h *Host) carrierFact(ports []string) *homelabv1.Fact {
	if len(ports) == 0 {
		return fact.Nof("no physical port")
	}
	for _, p := range ports {
		if v, err := h.readText(netFolder, p, "carrier"); err == nil && v == "1" {
			return fact.Yes(p)
		}
	}
	return fact.Nof("no carrier on %s", strings.Join(ports, ", "))
}
