package importer

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/storagerule"
	"github.com/homeiac/homelab/internal/spec"
)

// names looks up the Spec's names for networks and storages. It adds those that the Spec lacks to networks and
// hosts.
type names struct {
	spec            *spec.Spec
	open            *spec.Open // empty for a complete Spec
	networks, hosts *yaml.Node
	links           map[link]string
	vms             []VM
}

// link identifies a network on a host.
type link struct {
	bridge    string
	vlan, mtu int
}

func newNames(sp *spec.Spec, networks, hosts *yaml.Node, vms []VM) *names {
	if sp == nil {
		sp = new(spec.Spec)
	}
	n := &names{spec: sp, open: cmp.Or(sp.Open, new(spec.Open)), networks: networks, hosts: hosts, links: map[link]string{}, vms: vms}
	if len(sp.Networks) == 0 && len(sp.Guests) > 0 { // its guests are in the default network, which stays
		with := *sp
		with.Networks = map[string]*spec.Network{spec.DefaultNetwork: {Name: spec.DefaultNetwork}}
		n.spec = &with
		withFlowStyle(ensureMapping(networks, spec.DefaultNetwork))
	}
	return n
}

// networkName returns the name of an interface's network. Among several networks on one bridge, it prefers the one in
// which the VM has an address.
func (n *names) networkName(vm VM, nic *homelabv1.Nic) string {
	l := link{nic.GetBridge(), int(nic.GetVlan()), int(nic.GetMtu())}
	exact := l
	if l.mtu == spec.BridgeMTU {
		l.mtu = 0 // a network without an MTU leaves that of the interface as it is
	}

	var all []string
	for _, name := range n.spec.NetworkNames() {
		w := n.spec.Networks[name]
		vlan := w.VLAN
		if vlan == 0 && n.open.FromHosts(w) && n.hostIsIn(vm.Host, nic, w) { // the network gets the tag of the hosts
			vlan = l.vlan
		}
		if slices.Contains([]link{l, exact}, link{l.bridge, vlan, w.MTU}) && n.leadsTo(vm.Host, nic, w) {
			all = append(all, name)
		}
	}

	address, _, _ := strings.Cut(nic.GetAddress(), "/")
	for _, a := range append([]string{address}, vm.GetAddresses()...) {
		a, err := netip.ParseAddr(a)
		if err != nil {
			continue
		}
		for _, name := range all {
			if n.spec.Networks[name].Subnet.Contains(a) {
				return name
			}
		}
	}
	if len(all) > 0 {
		return all[0]
	}
	return n.newNetwork(vm, nic, l)
}

// leadsTo reports whether the bridge of an interface leads to a network. If the Spec names no bridge, the addresses of
// the host on it show that.
func (n *names) leadsTo(host *homelabv1.HostStatus, nic *homelabv1.Nic, w *spec.Network) bool {
	if h := n.spec.Hosts[host.GetName()]; h != nil && h.Bridges[w.Name] != "" {
		return h.Bridges[w.Name] == nic.GetBridge()
	}
	return n.hostIsIn(host, nic, w)
}

// hostIsIn reports whether a host has an address of a network on the bridge and in the VLAN of an interface.
func (n *names) hostIsIn(host *homelabv1.HostStatus, nic *homelabv1.Nic, w *spec.Network) bool {
	ranged, hasRange := n.open.Ranges[w.Name]
	described := w.Subnet.IsValid() || hasRange || w.VLAN != 0 // otherwise it is the network with the default route
	return slices.ContainsFunc(networksAt(host, nic), func(own *homelabv1.HostNetwork) bool {
		address, err := netip.ParsePrefix(own.GetAddress())
		subnet := address.Masked()
		fits := err == nil && cmp.Or(w.Subnet, subnet) == subnet && ranged.Within(subnet)
		return fits && (described || own.GetGateway() != "")
	})
}

// networksAt returns the networks in which a host has an address on the bridge and in the VLAN of an interface.
func networksAt(host *homelabv1.HostStatus, nic *homelabv1.Nic) (all []*homelabv1.HostNetwork) {
	for _, b := range host.GetObservation().GetBridges() {
		for _, own := range b.GetNetworks() {
			if b.GetName() == nic.GetBridge() && own.GetVlan() == nic.GetVlan() {
				all = append(all, own)
			}
		}
	}
	return all
}

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// sanitizeName returns a text with only the characters that a name in a Spec may have.
func sanitizeName(text string) string {
	return strings.Trim(notInName.ReplaceAllString(strings.ToLower(text), "-"), "-")
}

func (n *names) newNetwork(vm VM, nic *homelabv1.Nic, l link) string {
	name := n.links[l]
	if name == "" {
		name = sanitizeName(l.bridge)
		if len(n.spec.Networks)+len(n.links) == 0 {
			name = "lan"
		}
		if l.vlan > 0 {
			name += fmt.Sprintf("-%d", l.vlan)
		}
		for base, i := name, 2; n.spec.Networks[name] != nil || valueOfKey(n.networks, name) != nil; i++ {
			name = fmt.Sprintf("%s-%d", base, i)
		}
		n.links[l] = name
	}

	network := withFlowStyle(ensureMapping(n.networks, name))
	own := networksAt(vm.Host, nic)
	ofGuest := &homelabv1.HostNetwork{Address: nic.GetAddress(), Gateway: nic.GetGateway()}
	for _, seen := range append([]*homelabv1.HostNetwork{ofGuest}, own...) {
		if p, err := netip.ParsePrefix(seen.GetAddress()); err == nil && valueOfKey(network, "subnet") == nil {
			setKey(network, "subnet", stringNode(p.Masked().String()))
			if seen.GetGateway() != "" {
				setKey(network, "gateway", stringNode(seen.GetGateway()))
			}
		}
	}

	if l.vlan > 0 {
		setKey(network, "vlan", scalarNode(l.vlan))
	}
	if l.mtu > 0 {
		setKey(network, "mtu", scalarNode(l.mtu))
	}
	if !n.open.AllHosts || len(own) == 0 {
		setKey(withFlowStyle(ensureMapping(n.hostAdditions(vm.Host), "bridges")), name, stringNode(l.bridge))
	}
	return name
}

// annotateUnknownSubnets adds a comment to each network whose subnet is unknown, because neither a VM nor its host has an address in
// it. A Spec that had all hosts keeps them, if it gets a hosts section.
func (n *names) annotateUnknownSubnets(hosts []*homelabv1.HostStatus) (lacksSubnet bool) {
	if n.open.AllHosts && len(n.hosts.Content) > 0 {
		for _, h := range hosts {
			ensureMapping(n.hosts, h.GetName())
		}
	}
	for i := 0; i+1 < len(n.networks.Content); i += 2 {
		if valueOfKey(n.networks.Content[i+1], "subnet") == nil && n.spec.Networks[n.networks.Content[i].Value] == nil {
			n.networks.Content[i].HeadComment = "to do: fill in the subnet, as subnet: 192.0.2.0/24"
			lacksSubnet = true
		}
	}
	return lacksSubnet
}

// storageName returns the name of a storage in the host's entry. If the plan chooses storages of the host anyway, the name
// in Proxmox needs no key there.
func (n *names) storageName(host *homelabv1.HostStatus, storage string) string {
	var kinds map[string]string
	planChooses := n.open.AllHosts
	if h := n.spec.Hosts[host.GetName()]; h != nil {
		kinds = h.Storages
		planChooses = kinds["disks"] == "" || kinds["images"] == "" || kinds["snippets"] == ""
	} else if !n.open.AllHosts {
		kinds = n.chooseStorages(host)
	}

	if kinds["disks"] == storage {
		return "disks"
	}
	for _, kind := range slices.Sorted(maps.Keys(kinds)) {
		if kinds[kind] == storage {
			return kind
		}
	}

	kind := strings.ReplaceAll(storage, ".", "-")
	if slices.Contains([]string{"disks", "images", "iso", "snippets"}, kind) {
		kind += "-storage"
	} else if planChooses {
		return storage
	}
	setKey(withFlowStyle(ensureMapping(n.hostAdditions(host), "storage")), kind, stringNode(storage))
	return kind
}

// chooseStorages returns the storages of a host that is new in the Spec. New disks go where all its VMs have their system disks.
func (n *names) chooseStorages(host *homelabv1.HostStatus) map[string]string {
	var used []string
	for _, vm := range n.vms {
		if storage := diskslot.SystemDiskOf(vm.GetHardware()).GetStorage(); storage != "" && vm.Host.GetName() == host.GetName() {
			used = append(used, storage)
		}
	}

	chosen := storagerule.Choose(host.GetObservation())
	if len(slices.Compact(used)) == 1 && !n.open.AllHosts {
		chosen["disks"] = used[0]
	}
	return chosen
}

// diskStorage returns the storage of new system disks on a host.
func (n *names) diskStorage(host *homelabv1.HostStatus) string {
	if h := n.spec.Hosts[host.GetName()]; h != nil {
		return cmp.Or(h.Storages["disks"], storagerule.Choose(host.GetObservation())["disks"])
	}
	return n.chooseStorages(host)["disks"]
}

// hostAdditions returns the additions to a host's entry in the Spec. For a new host, that is the whole entry.
func (n *names) hostAdditions(host *homelabv1.HostStatus) *yaml.Node {
	entry := ensureMapping(n.hosts, host.GetName())
	if n.spec.Hosts[host.GetName()] != nil || len(entry.Content) > 0 || n.open.AllHosts {
		return entry
	}
	if address, _, err := net.SplitHostPort(host.GetAddress()); err == nil {
		setKey(entry, "address", stringNode(address))
	}
	kinds := withFlowStyle(ensureMapping(entry, "storage"))
	chosen := n.chooseStorages(host)
	for _, kind := range slices.Sorted(maps.Keys(chosen)) {
		setKey(kinds, kind, stringNode(chosen[kind]))
	}
	return entry
}

// reserveGuestName returns a VM's name as a guest, and adds it to taken. It prefers the name in the VM's mark, then the VM's own.
func reserveGuestName(vm VM, taken map[string]bool) string {
	name := vm.GetName()
	if m, err := mark.Parse(vm.GetMark()); err == nil && !taken[m.Guest] {
		name = m.Guest
	}
	if !spec.IsName(name) {
		name = sanitizeName(name)
	}
	if !spec.IsName(name) || taken[name] {
		name = fmt.Sprintf("vm-%d", vm.GetVmid())
	}

	for base, i := name, 1; taken[name]; i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	taken[name] = true
	return name
}
