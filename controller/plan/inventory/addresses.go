package inventory

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Machine is a host, a storage's server, a container or a VM that has an address. It may be off, and so answer no probe.
type Machine struct {
	Host    string
	Storage string                 // the storage that it serves, or ""
	Guest   *homelabv1.ClusterVmid // nil unless it is a VM or a container
}

func (m Machine) String() string {
	switch {
	case m.Storage != "":
		return "the server of storage " + m.Storage
	case m.Guest == nil:
		return "host " + m.Host
	}

	kind := "VM"
	name := ""
	if m.Guest.GetType() == "lxc" {
		kind = "container"
	}
	if m.Guest.GetName() != "" {
		name = " (" + m.Guest.GetName() + ")"
	}
	return fmt.Sprintf("%s %d%s on %s", kind, m.Guest.GetVmid(), name, m.Host)
}

// EachAddress calls do for the addresses that the hosts' last observations show. It may repeat one.
func EachAddress(hosts map[string]Observed, do func(netip.Addr, Machine)) {
	add := func(m Machine, addresses ...string) {
		for _, text := range addresses {
			text, _, _ = strings.Cut(text, "/")
			if text == "" {
				continue
			}
			if a, err := netip.ParseAddr(text); err == nil {
				do(a, m)
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		o := hosts[name].Observation
		for _, b := range o.GetBridges() {
			for _, own := range b.GetNetworks() {
				add(Machine{Host: name}, own.GetAddress())
			}
		}

		for _, vm := range o.GetVms() {
			if vm.GetTemplate() {
				continue
			}
			m := Machine{Host: name, Guest: &homelabv1.ClusterVmid{Vmid: vm.GetVmid(), Name: vm.GetName(), Mark: vm.GetMark(), Uuid: vm.GetUuid()}}
			add(m, vm.GetAddresses()...)
			for _, nic := range vm.GetHardware().GetNics() {
				add(m, nic.GetAddress())
			}
		}

		current := hosts[name].State == homelabv1.HostState_HOST_STATE_ONLINE
		for _, g := range o.GetClusterVmids() {
			if current || g.GetNode() == o.GetNodeName() {
				add(Machine{Host: g.GetNode(), Guest: g}, g.GetAddresses()...)
			}
		}

		if !current { // its view of the PVE cluster is old
			continue
		}
		for _, node := range o.GetPveNodes() {
			add(Machine{Host: node.GetName()}, node.GetAddress())
		}
		for _, s := range o.GetStorages() {
			add(Machine{Storage: s.GetName()}, s.GetServers()...)
		}
	}
}
