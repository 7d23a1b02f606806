package importer

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/bridge"
	"github.com/homeiac/homelab/internal/spec"
)

// segment identifies a network. The name of a bridge does not: vmbr0 can be the LAN on one host, and the WAN on another.
type segment struct {
	subnet netip.Prefix
	vlan   int
}

// network is a network of the Spec, or one that the import adds.
type network struct {
	segment // zero if neither the Spec nor the hosts make it clear
	name    string
	mtu     int
	bridges map[string]string // by host, as far as the Spec or an imported VM says
	entry   *yaml.Node        // nil if the Spec has the network
}

// attachment is an address that a host or a VM has on a bridge.
type attachment struct {
	segment
	host, bridge string
	gateway      netip.Addr
}

// parseAttachment reports false for an address that shows no subnet for guests.
func parseAttachment(host, bridgeName string, vlan int32, address, gateway string) (attachment, bool) {
	prefix, err := netip.ParsePrefix(address)
	a := attachment{segment: segment{prefix.Masked(), int(vlan)}, host: host, bridge: bridgeName}
	if err != nil || !bridge.IsGuestSubnet(prefix) {
		return a, false
	}
	if router, err := netip.ParseAddr(gateway); err == nil && bridge.IsHostAddress(prefix, router) {
		a.gateway = router
	}
	return a, true
}

func (s *site) hostAttachments() (all []attachment) {
	for _, h := range s.fleet {
		for _, b := range h.GetObservation().GetBridges() {
			for _, own := range b.GetNetworks() {
				if a, ok := parseAttachment(h.GetName(), b.GetName(), own.GetVlan(), own.GetAddress(), own.GetGateway()); ok {
					all = append(all, a)
				}
			}
		}
	}
	return all
}

func (s *site) vmAttachments() (all []attachment) {
	for _, vm := range s.vms {
		for _, nic := range vm.GetHardware().GetNics() {
			if a, ok := vm.attachment(nic); ok {
				all = append(all, a)
			}
		}
	}
	return all
}

// attachment returns the static address of an interface, or else the one that it has in the guest.
func (vm VM) attachment(nic *homelabv1.Nic) (attachment, bool) {
	address := cmp.Or(nic.GetAddress(), vm.K3s.GetInterfaceAddresses()[nic.GetMac()])
	return parseAttachment(vm.Host.GetName(), nic.GetBridge(), nic.GetVlan(), address, nic.GetGateway())
}

// hasAddressIn reports whether the VM or its Node is known to have an address in a subnet.
func (vm VM) hasAddressIn(subnet netip.Prefix) bool {
	return slices.ContainsFunc(append([]string{vm.nodeAddress}, vm.GetAddresses()...), func(text string) bool {
		address, _ := netip.ParseAddr(text) // the zero address is in no subnet
		return subnet.Contains(address)
	})
}

// readNetworks lists the networks of the Spec. If it has guests but no networks, they are in the default network.
func (s *site) readNetworks() {
	for _, name := range s.spec.NetworkNames() {
		s.networks = append(s.networks, s.readNetwork(s.spec.Networks[name]))
	}
	if len(s.networks) == 0 && len(s.spec.Guests) > 0 {
		lan := s.readNetwork(&spec.Network{Name: spec.DefaultNetwork})
		lan.entry = withFlowStyle(mappingNode())
		s.networks = append(s.networks, lan)
	}
}

// readNetwork takes what the Spec leaves open from the hosts, as the plan does.
func (s *site) readNetwork(w *spec.Network) *network {
	n := &network{name: w.Name, mtu: w.MTU, bridges: map[string]string{}}
	for name, h := range s.spec.Hosts {
		n.bridges[name] = h.Bridges[w.Name]
	}

	ranged, hasRange := s.open.Ranges[w.Name]
	found := map[segment]bool{}
	for _, a := range s.hostAttachments() {
		isDescribed := w.Subnet.IsValid() || hasRange || w.VLAN != 0 || n.bridges[a.host] != "" // otherwise it has the default route
		fits := cmp.Or(w.Subnet, a.subnet) == a.subnet && cmp.Or(w.VLAN, a.vlan) == a.vlan && cmp.Or(n.bridges[a.host], a.bridge) == a.bridge
		if fits && ranged.Within(a.subnet) && (isDescribed || a.gateway.IsValid()) {
			found[a.segment] = true
			n.segment = a.segment
		}
	}
	if len(found) != 1 || !s.open.FromHosts(w) {
		n.segment = segment{w.Subnet, w.VLAN}
	}
	return n
}

// segmentOf returns the segment of an interface: by its own address, or else by what is known of its bridge and VLAN.
func (s *site) segmentOf(vm VM, nic *homelabv1.Nic) (segment, bool) {
	if own, ok := vm.attachment(nic); ok {
		return own.segment, true
	}

	known := slices.Concat(s.hostAttachments(), s.vmAttachments())
	for _, n := range s.networks {
		known = append(known, attachment{segment: n.segment, host: vm.Host.GetName(), bridge: n.bridges[vm.Host.GetName()]})
	}
	known = slices.DeleteFunc(known, func(a attachment) bool { return a.vlan != int(nic.GetVlan()) || !a.subnet.IsValid() })

	isOnBridge := func(a attachment) bool { return a.host == vm.Host.GetName() && a.bridge == nic.GetBridge() }
	hasAddress := func(a attachment) bool { return vm.hasAddressIn(a.subnet) }
	isOnlyInterface := len(vm.GetHardware().GetNics()) == 1
	for _, fits := range []func(attachment) bool{
		func(a attachment) bool { return isOnBridge(a) && hasAddress(a) },
		isOnBridge,
		func(a attachment) bool { return isOnlyInterface && hasAddress(a) },
	} {
		if i := slices.IndexFunc(known, fits); i >= 0 {
			return known[i].segment, true
		}
	}
	return segment{}, false
}

// whyNoNetwork says why the first interface of a VM cannot get a network, or returns "".
func (s *site) whyNoNetwork(vm VM) string {
	nics := vm.GetHardware().GetNics()
	if len(nics) == 0 || nics[0].GetBridge() == "" {
		return ""
	}
	if _, ok := s.segmentOf(vm, nics[0]); ok {
		return ""
	}
	return fmt.Sprintf("the subnet on its bridge %s is unknown; start the VM and its QEMU guest agent, or add that network and bridge to the Spec",
		nics[0].GetBridge())
}

// assignedBridge returns the bridge that the plan would assign to a host for a segment, or "".
func (s *site) assignedBridge(host string, seg segment) (only string) {
	for _, a := range s.hostAttachments() {
		if a.host != host || a.segment != seg {
			continue
		}
		if cmp.Or(only, a.bridge) != a.bridge {
			return ""
		}
		only = a.bridge
	}
	return only
}

// connect returns the network of an interface in a segment. A network with another bridge or MTU does not fit, because apply would
// change the interface.
func (s *site) connect(vm VM, nic *homelabv1.Nic, seg segment) *network {
	host := vm.Host.GetName()
	assigned := s.assignedBridge(host, seg)
	i := slices.IndexFunc(s.networks, func(n *network) bool {
		keepsMTU := n.mtu == 0 || n.mtu == int(nic.GetMtu())
		return n.segment == seg && keepsMTU && cmp.Or(n.bridges[host], assigned, nic.GetBridge()) == nic.GetBridge()
	})
	if i < 0 {
		i = len(s.networks)
		s.networks = append(s.networks, s.newNetwork(vm, nic, seg))
	}

	n := s.networks[i]
	isNewSpec := s.spec.Name == ""
	if n.bridges[host] == "" && (isNewSpec || assigned != nic.GetBridge()) {
		setKey(withFlowStyle(ensureMapping(s.hostAdditions(vm.Host), "bridges")), n.name, stringNode(nic.GetBridge()))
	}
	n.bridges[host] = nic.GetBridge()
	return n
}

func (s *site) newNetwork(vm VM, nic *homelabv1.Nic, seg segment) *network {
	n := &network{segment: seg, name: s.newNetworkName(vm, nic, seg), bridges: map[string]string{}, entry: withFlowStyle(mappingNode())}
	setKey(n.entry, "subnet", stringNode(seg.subnet.String()))

	known := slices.Concat(s.vmAttachments(), s.hostAttachments())
	if i := slices.IndexFunc(known, func(a attachment) bool { return a.segment == seg && a.gateway.IsValid() }); i >= 0 {
		setKey(n.entry, "gateway", stringNode(known[i].gateway.String()))
	}
	if seg.vlan > 0 {
		setKey(n.entry, "vlan", scalarNode(seg.vlan))
	}
	if mtu := nic.GetMtu(); mtu > spec.BridgeMTU && s.haveAllMTU(seg, mtu) {
		n.mtu = int(mtu)
		setKey(n.entry, "mtu", scalarNode(mtu))
	}
	return n
}

// haveAllMTU reports whether all interfaces in a segment have an MTU. A network without an MTU leaves each as it is.
func (s *site) haveAllMTU(seg segment, mtu int32) bool {
	for _, vm := range s.vms {
		for _, nic := range vm.GetHardware().GetNics() {
			if theirs, _ := s.segmentOf(vm, nic); theirs == seg && nic.GetMtu() != mtu {
				return false
			}
		}
	}
	return true
}

// newNetworkName returns a free name. lan is the network of the nodes, or without nodes the one in which the host agent listens.
func (s *site) newNetworkName(vm VM, nic *homelabv1.Nic, seg segment) string {
	isLAN := vm.isNode && nic == vm.GetHardware().GetNics()[0]
	if !slices.ContainsFunc(s.vms, func(other VM) bool { return other.isNode }) {
		agent, _ := netip.ParseAddrPort(vm.Host.GetAddress())
		isLAN = !agent.IsValid() || seg.subnet.Contains(agent.Addr())
	}

	base := "net-" + sanitizeName(seg.subnet.Addr().String())
	switch {
	case isLAN && s.network(spec.DefaultNetwork) == nil:
		base = spec.DefaultNetwork
	case seg.vlan > 0:
		base = fmt.Sprint("vlan-", seg.vlan)
	}

	name := base
	for i := 2; s.network(name) != nil; i++ {
		name = fmt.Sprint(base, "-", i)
	}
	return name
}

func (s *site) network(name string) *network {
	if i := slices.IndexFunc(s.networks, func(n *network) bool { return n.name == name }); i >= 0 {
		return s.networks[i]
	}
	return nil
}

// writeNetworks adds the new networks. A second network needs a default, which is the network that guests had until then.
func (im *Import) writeNetworks(s *site) {
	for _, n := range s.networks {
		if n.entry != nil {
			setKey(ensureMapping(im.adds, "networks"), n.name, n.entry)
		}
	}

	usual := s.network(spec.DefaultNetwork)
	if len(s.spec.Networks) == 1 {
		usual = s.networks[0]
	}
	if usual != nil && len(s.networks) > 1 && len(s.spec.Networks) <= 1 {
		setKey(ensureMapping(im.adds, "defaults"), "networks", stringListNode([]string{usual.name}))
	}
}
