package assess

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// An address is checked only before its first use. Another machine that takes the address later must not block the repair of a guest.

// IsNewAddress reports whether an interface has a fixed address that its guest has not had so far.
func IsNewAddress(g *spec.Guest, nic int, rec *records.Guest) bool {
	a := g.NICs[nic].Address
	if !a.IsValid() || rec.Lifecycle().VM != records.HasVM {
		return a.IsValid()
	}
	had, _, _ := strings.Cut(rec.GuestSettings[change.AddressSetting(nic)], "/")
	return had != a.Addr().String() && !slices.Contains(rec.Addresses, a.Addr().String())
}

// IsNewVIP reports whether the Spec has a k3s.endpoint.vip that no server has got yet. The other servers of a cluster in
// k3s.existing may have it.
func IsNewVIP(sp *spec.Spec, guests map[string]records.Guest) bool {
	return records.IsVIPPending(sp, guests) && sp.K3s.Existing == nil
}

// OtherAddressOwner names the machine that has an address, unless that is a guest of this Spec. Otherwise it returns "".
func (st *State) OtherAddressOwner(a netip.Addr) string {
	if st.machines == nil {
		st.machines = map[netip.Addr][]inventory.Machine{}
		hosts := make(map[string]inventory.Observed, len(st.Fleet.SortedHosts))
		for _, h := range st.Fleet.SortedHosts {
			if !h.Removed {
				hosts[h.Name] = h.Seen
			}
		}
		inventory.EachAddress(hosts, func(a netip.Addr, m inventory.Machine) { st.machines[a] = append(st.machines[a], m) })
	}

	if owner := st.addressOwnerInOtherSpec(a); owner != "" {
		return owner
	}
	for _, m := range st.machines[a] {
		if !st.belongsToThisSpec(&homelabv1.VirtualMachine{Vmid: m.Guest.GetVmid(), Uuid: m.Guest.GetUuid(), Mark: m.Guest.GetMark()}) {
			return m.String()
		}
	}

	mac, answers := st.Desired.Answering[a]
	isOurs := func(vm *homelabv1.VirtualMachine) bool {
		return slices.ContainsFunc(vm.GetMacs(), func(own string) bool { return strings.EqualFold(own, mac) }) && st.belongsToThisSpec(vm)
	}
	hasOurs := func(h *inventory.Host) bool { return slices.ContainsFunc(h.Seen.Observation.GetVms(), isOurs) }
	if !answers || slices.ContainsFunc(st.Fleet.SortedHosts, hasOurs) {
		return ""
	}
	return "the machine with MAC " + mac
}

// belongsToThisSpec reports whether a VM is or was a guest of this Spec. Other rules keep the addresses of those apart.
func (st *State) belongsToThisSpec(vm *homelabv1.VirtualMachine) bool {
	claimed, err := mark.Parse(vm.GetMark())
	if err != nil || st.Desired.VerifyMark == nil || st.BelongsToOtherSpec(claimed.Guest) {
		return false
	}
	owner := st.Desired.VerifyMark(vm, claimed.Guest)
	moved := st.Desired.Guests[claimed.Guest].Move.Copy
	return owner.Ours || owner.Replaced || (moved.VMID == vm.GetVmid() && moved.UUID == vm.GetUuid())
}

// ClusterOverlap is Spec.ClusterOverlap with the networks from which the hosts reach their guests.
func (st *State) ClusterOverlap() string {
	var ofHosts []netip.Prefix
	for _, h := range st.Fleet.SortedHosts {
		for _, b := range h.Obs.GetBridges() {
			for _, own := range b.GetNetworks() {
				if address, err := netip.ParsePrefix(own.GetAddress()); err == nil && own.GetGateway() != "" {
					ofHosts = append(ofHosts, address.Masked())
				}
			}
		}
	}
	return st.Spec.ClusterOverlap(ofHosts...)
}
