package firstspec

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// foundNetwork is a network in which hosts have addresses. A bridge on which no host has an address is a network
// without a subnet.
type foundNetwork struct {
	name     string
	subnet   netip.Prefix
	gateway  netip.Addr
	vlan     int
	note     string
	bridges  map[string]string // by host
	explicit bool              // set in the Spec, because it is the first network, or the .env file uses it
}

// arrangeNetworks collects, sorts and names the networks. The first network is the guests' main one. The order of the NICs
// in the .env file decides first, then the number of hosts in a network, and then where hlctl has reached them.
func (f *Found) arrangeNetworks(d *Dotenv, env []EnvHost) {
	f.networks = nil
	at := func(subnet netip.Prefix, vlan int) *foundNetwork {
		for i := range f.networks {
			if n := &f.networks[i]; n.subnet == subnet && n.vlan == vlan {
				return n
			}
		}
		f.networks = append(f.networks, foundNetwork{subnet: subnet, vlan: vlan, bridges: map[string]string{}})
		return &f.networks[len(f.networks)-1]
	}

	bare := map[string]*foundNetwork{}
	var order []string
	for _, h := range f.Hosts {
		for _, net := range h.Nets() {
			n := at(net.Subnet, net.VLAN)
			if !n.gateway.IsValid() {
				n.gateway = net.Gateway
			}
			if n.bridges[h.Name] == "" || h.nicIndex(env, net.Bridge) < h.nicIndex(env, n.bridges[h.Name]) {
				n.bridges[h.Name] = net.Bridge
			}
		}

		for _, b := range h.GetBridges() {
			if len(b.GetNetworks()) == 0 {
				if bare[b.GetName()] == nil {
					bare[b.GetName()] = &foundNetwork{bridges: map[string]string{}}
					order = append(order, b.GetName())
				}
				bare[b.GetName()].bridges[h.Name] = b.GetName()
			}
		}
	}

	if subnet, gateway := staticSubnet(d.Values["CLOUD_IP_CONFIG"]); subnet.IsValid() {
		n := at(subnet, 0)
		if !n.gateway.IsValid() {
			n.gateway = gateway
			n.note = "CLOUD_IP_CONFIG"
		}
		if len(n.bridges) == 0 {
			f.assignEnvBridges(n, env, bare)
		}
	}

	first := func(n foundNetwork) int {
		nic := 1 << 10
		for host, bridge := range n.bridges {
			nic = min(nic, f.host(host).nicIndex(env, bridge))
		}
		return nic
	}
	without := func(is bool) int {
		if is {
			return 1
		}
		return 0
	}
	isReached := func(n foundNetwork) bool {
		return slices.ContainsFunc(f.Hosts, func(h *Host) bool { return n.subnet.Contains(h.Address) })
	}
	slices.SortStableFunc(f.networks, func(a, b foundNetwork) int {
		return cmp.Or(
			cmp.Compare(first(a), first(b)),
			cmp.Compare(len(b.bridges), len(a.bridges)),
			cmp.Compare(without(!isReached(a)), without(!isReached(b))),
			cmp.Compare(without(!a.gateway.IsValid()), without(!b.gateway.IsValid())),
			cmp.Compare(a.vlan, b.vlan),
			a.subnet.Addr().Compare(b.subnet.Addr()),
			cmp.Compare(a.subnet.Bits(), b.subnet.Bits()),
		)
	})

	for _, name := range order {
		if len(bare[name].bridges) > 0 {
			f.networks = append(f.networks, *bare[name])
		}
	}
	for i := range f.networks {
		f.networks[i].name = networkNameForNIC(i)
	}
}

// assignEnvBridges gives the .env file's network the first bridge that the file names for each host, if the host has no
// address on that bridge.
func (f *Found) assignEnvBridges(n *foundNetwork, env []EnvHost, bare map[string]*foundNetwork) {
	n.note = "CLOUD_IP_CONFIG; no host has an address in it"
	for _, e := range env {
		if len(e.bridges) == 0 || bare[e.bridges[0]] == nil || bare[e.bridges[0]].bridges[e.Name] == "" {
			continue
		}
		n.bridges[e.Name] = e.bridges[0]
		delete(bare[e.bridges[0]].bridges, e.Name)
	}
}

// nicIndex returns the position of a bridge in NETWORK_IFACES_n, or a large number if it is not listed.
func (h *Host) nicIndex(env []EnvHost, bridge string) int {
	for _, e := range env {
		if i := slices.Index(e.bridges, bridge); e.Name == h.Name && i >= 0 {
			return i
		}
	}
	return 1 << 10
}

// hasSingleDefaultRoute reports whether the first network is the only one with a default route. The controller then finds it.
func (f *Found) hasSingleDefaultRoute() bool {
	routed := func(n foundNetwork) bool { return n.gateway.IsValid() && n.vlan == 0 }
	return routed(f.networks[0]) && f.networks[0].note == "" && !slices.ContainsFunc(f.networks[1:], routed)
}

// markExplicitNetworks marks the networks that the Spec needs, and counts them. nics is how many the .env file gives a guest.
func (f *Found) markExplicitNetworks(nics int) (explicit int) {
	for i := range f.networks {
		n := &f.networks[i]
		if n.subnet.IsValid() && i < nics {
			n.explicit = true
			explicit++
		}
	}
	return explicit
}

// unclearBridges returns the bridges of a host that its addresses do not make clear.
func (f *Found) unclearBridges(h *Host) (keys []hostKey) {
	nets := h.Nets()
	for _, n := range f.networks {
		candidates := map[string]bool{}
		for _, net := range nets {
			if net.Subnet == n.subnet && net.VLAN == n.vlan {
				candidates[net.Bridge] = true
			}
		}

		switch bridge := n.bridges[h.Name]; {
		case !n.explicit || bridge == "" || len(candidates) == 1:
		case len(candidates) == 0:
			keys = append(keys, hostKey{name: n.name, value: bridge, note: "the host has no address on this bridge"})
		default:
			keys = append(keys, hostKey{name: n.name, value: bridge, note: fmt.Sprintf("one of %d bridges in that network", len(candidates))})
		}
	}
	return keys
}

// bridgeRemarks names the bridges that a host lacks.
func (f *Found) bridgeRemarks(h *Host, e *EnvHost) (remarks []string) {
	if h.Hidden.Bridges || f.hasNodes() {
		return nil
	}
	if len(f.networks) == 0 || !f.networks[0].explicit || f.networks[0].bridges[h.Name] == "" {
		remarks = append(remarks, "the host has no address in lan; set its bridge, as in bridges: {lan: vmbr0}")
	}
	for _, b := range cmp.Or(e, &EnvHost{}).bridges {
		if !slices.ContainsFunc(h.GetBridges(), func(have *homelabv1.Bridge) bool { return have.GetName() == b }) {
			remarks = append(remarks, fmt.Sprintf("bridge %s of %s does not exist", b, e.key("NETWORK_IFACES")))
		}
	}
	return remarks
}

// keys returns the keys of a network with a subnet.
func (n foundNetwork) keys() []string {
	keys := []string{"subnet: " + n.subnet.String()}
	if n.gateway.IsValid() {
		keys = append(keys, "gateway: "+n.gateway.String())
	}
	if n.vlan > 0 {
		keys = append(keys, "vlan: "+strconv.Itoa(n.vlan))
	}
	return keys
}

// putLAN writes the guests' network. Nobody but its owner knows which addresses a DHCP server leaves free.
func (w *specText) putLAN(n foundNetwork, fromHosts bool, addresses string) {
	w.put(1, true, "lan:", n.note)
	if !fromHosts {
		for _, key := range n.keys() {
			w.put(2, true, key, "")
		}
	}
	if addresses != "" {
		w.put(2, true, "range: "+yamlString(addresses), "for the guests; outside the DHCP range")
		return
	}

	within := ""
	if n.subnet.IsValid() {
		within = " of " + n.subnet.String()
	}
	w.put(2, false, "range: 192.0.2.20-192.0.2.49", "fill in: addresses"+within+" outside the DHCP range")
}

// bridgesText describes the bridges on which a network was found.
func (n foundNetwork) bridgesText() string {
	var bridges []string
	for _, b := range n.bridges {
		if !slices.Contains(bridges, b) {
			bridges = append(bridges, b)
		}
	}
	slices.Sort(bridges)
	return strings.Join(bridges, ", ") + " on " + terminal.Plural(len(n.bridges), "host", "hosts")
}

// networkNameForNIC returns the name of the network for a guest's NIC, counted from 0.
func networkNameForNIC(nic int) string {
	if nic == 0 {
		return "lan"
	}
	return "lan" + strconv.Itoa(nic+1)
}

// putNetworks writes the networks, and returns how many of them are not comments.
func (w *specText) putNetworks(d *Dotenv, hosts []EnvHost, f *Found) (explicit int) {
	nics := 1
	for _, h := range hosts {
		nics = max(nics, len(h.bridges))
	}

	config := d.Values["CLOUD_IP_CONFIG"]
	subnet, gateway := staticSubnet(config)
	isDHCP := strings.TrimPrefix(config, "ip=") == "dhcp"
	fullyRead := subnet.IsValid() && gateway.IsValid() == strings.Contains(config, "gw=")
	d.recordUse("CLOUD_IP_CONFIG", isDHCP || fullyRead)
	if f != nil {
		f.arrangeNetworks(d, hosts)
		explicit = f.markExplicitNetworks(nics)
	}

	w.put(0, true, "networks:", "")
	var others []foundNetwork
	switch {
	case explicit > 0:
		lan := f.networks[0]
		lan.note = cmp.Or(lan.note, lan.bridgesText())
		others = f.networks[1:]
		w.putLAN(lan, f.hasSingleDefaultRoute(), f.observed().Range)
	case subnet.IsValid():
		w.putLAN(foundNetwork{subnet: subnet, gateway: gateway, note: "CLOUD_IP_CONFIG"}, false, f.observed().Range)
	default:
		w.putLAN(foundNetwork{}, true, f.observed().Range)
	}

	for _, n := range others {
		if n.subnet.IsValid() {
			w.put(1, n.explicit, n.name+": {"+strings.Join(n.keys(), ", ")+"}", cmp.Or(n.note, n.bridgesText()))
		} else {
			w.put(1, false, n.name+": {subnet: 198.51.100.0/24}", n.bridgesText()+", where no host has an address")
		}
	}
	for i := 1 + len(others); i < nics; i++ {
		w.put(1, false, networkNameForNIC(i)+": {subnet: 198.51.100.0/24}", fmt.Sprintf("fill in: the network of a guest's NIC %d", i+1))
	}
	w.endSection()
	return max(explicit, 1)
}

// staticSubnet parses the subnet and gateway of a Proxmox ipconfig0. Both are zero for DHCP.
func staticSubnet(config string) (subnet netip.Prefix, gateway netip.Addr) {
	for part := range strings.SplitSeq(config, ",") {
		key, value, ok := strings.Cut(strings.TrimSpace(part), "=")
		if !ok {
			key, value = "ip", key
		}
		switch key {
		case "ip":
			p, err := netip.ParsePrefix(value)
			privateIPv4 := err == nil && p.Addr().Is4() && p.Addr().IsPrivate()
			if privateIPv4 && p.Bits() >= 8 && p.Bits() <= 29 {
				subnet = p.Masked()
			}
		case "gw":
			gateway, _ = netip.ParseAddr(value)
		}
	}

	if !subnet.Contains(gateway) || gateway == subnet.Addr() || !subnet.Contains(gateway.Next()) {
		gateway = netip.Addr{}
	}
	return subnet, gateway
}
