package plantest

import (
	"fmt"
	"maps"
	"strings"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
)

// applyNetworkConfig gives a guest the addresses that Proxmox has for it, as each start does.
func (vm *VM) applyNetworkConfig() {
	vm.Network = maps.Clone(vm.Inside)
	maps.DeleteFunc(vm.Network, func(name, _ string) bool { return !setting.ParseName(name).IsAddress() })
}

// configureAddresses gives the interfaces in Proxmox the addresses of want.
func (vm *VM) configureAddresses(want *homelabv1.Hardware) {
	for i, nic := range vm.Hardware.GetNics()[:min(len(vm.Hardware.GetNics()), len(want.GetNics()))] {
		nic.Address = want.GetNics()[i].GetAddress()
		nic.Gateway = want.GetNics()[i].GetGateway()
	}
}

// Address returns the guest's current address. A DHCP address is derived from the VMID.
func (vm *VM) Address() string {
	address, _, _ := strings.Cut(vm.Network[change.AddressSetting(0)], "/")
	if address == "DHCP" {
		return fmt.Sprintf("192.0.2.%d", 100+vm.VMID%100)
	}
	return address
}

// updateK3sAddress switches a node's k3s to its guest's current address, and reports success. With several voters, a
// server needs a quorum to tell the others.
func (w *World) updateK3sAddress(m *K3sNode) bool {
	if m.Address == m.VM.Address() {
		return true
	}
	if voters, _, ok := w.Quorum(); m.Server && voters > 1 && !ok {
		return false
	}
	m.Address = m.VM.Address()
	return true
}
