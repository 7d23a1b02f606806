package assess

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/homeiac/homelab/controller/plan/capacity"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/spec"
)

// OtherSpec is a stored Spec beside the one that is planned.
type OtherSpec struct {
	Spec   *spec.Spec
	Images map[string]records.Image
	CAHash string // of its cluster; empty if it has none
	// Destroyed is true if the Spec has no guests until its next apply. It then reserves nothing that another Spec sets explicitly.
	Destroyed bool
}

// ReserveForOtherSpecs keeps the memory free that the stopped guests of other Specs need when they start. After a power cut,
// the Spec that is applied first must not give it to new guests.
func ReserveForOtherSpecs(a *capacity.Account, others []OtherSpec, guests map[string]records.Guest, hosts map[string]*inventory.Host) {
	for _, other := range others {
		for name, g := range other.Spec.Guests {
			rec := guests[name]
			h := hosts[rec.Host]
			if h == nil || !TakesMemory(g) || rec.Lifecycle().Stop.IsRecorded() {
				continue
			}
			if vm := h.VMs[rec.VMID]; vm != nil && vm.GetUuid() == rec.UUID && !space.CountsMemory(vm) {
				a.ReserveForOtherPlan(h, vm.GetMemoryBytes())
			}
		}
	}
}

// vmidsOfOthers returns the VMIDs that are set in other Specs, each with the Spec and its guest.
func vmidsOfOthers(others []OtherSpec, withDestroyed bool) map[int32]string {
	owners := map[int32]string{}
	for _, other := range others {
		for name, g := range other.Spec.Guests {
			if g.VMID != 0 && (withDestroyed || !other.Destroyed) {
				owners[int32(g.VMID)] = name + " of Spec " + other.Spec.Name
			}
		}
	}
	return owners
}

// Protected reports whether any Spec has a VMID in its key protect.
func (st *State) Protected(vmid int32) bool { return st.ProtectList(vmid) != "" }

// ProtectList names the key protect that has a VMID, or returns "".
func (st *State) ProtectList(vmid int32) string {
	if st.Spec.Protected(int(vmid)) {
		return "the Spec's protect list (" + st.KeyPosition("protect") + ")"
	}
	for _, other := range st.Desired.Others {
		if !other.Destroyed && other.Spec.Protected(int(vmid)) {
			return "the protect list of Spec " + other.Spec.Name
		}
	}
	return ""
}

// Addresses returns the fixed addresses of the Spec's guests and its virtual IP, each with its owner.
func (o OtherSpec) Addresses() map[netip.Addr]string {
	owners := map[netip.Addr]string{}
	for name, g := range o.Spec.Guests {
		for _, nic := range g.NICs {
			if nic.Address.IsValid() {
				owners[nic.Address.Addr()] = name + " of Spec " + o.Spec.Name
			}
		}
	}
	if shared, err := netip.ParseAddr(cmp.Or(o.Spec.K3s, &spec.K3s{}).Endpoint); err == nil {
		owners[shared] = "the cluster of Spec " + o.Spec.Name
	}
	return owners
}

// addressOwnerInOtherSpec names the owner of an address in another Spec, or returns "".
func (st *State) addressOwnerInOtherSpec(a netip.Addr) string {
	if st.othersAt == nil {
		st.othersAt = map[netip.Addr]string{}
		for _, other := range st.Desired.Others {
			if !other.Destroyed {
				maps.Copy(st.othersAt, other.Addresses())
			}
		}
	}
	return st.othersAt[a]
}

// InOtherSpec reports whether another stored Spec lists a guest.
func (st *State) InOtherSpec(guest string) bool {
	return slices.ContainsFunc(st.Desired.Others, func(o OtherSpec) bool { return o.Spec.Guests[guest] != nil })
}

// BelongsToOtherSpec reports whether the name in a mark is that of another Spec's guest, or of a VM that retains its disks.
func (st *State) BelongsToOtherSpec(name string) bool {
	return st.Desired.GuestsOfOtherSpecs[GuestOf(name)]
}

// GuestOf returns the guest whose disks the VM with that name in its mark keeps. It returns any other name as it is.
func GuestOf(name string) string {
	if guest, ok := GuestOfPlaceholder(name); ok {
		return guest
	}
	if guest, ok := mark.GuestOfRetired(name); ok {
		return guest
	}
	if retained, ok := mark.ParseRetainedDisk(name); ok {
		return retained.Guest
	}
	return name
}
