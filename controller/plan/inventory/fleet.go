package inventory

import (
	"cmp"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// Input is what a Fleet is made from.
type Input struct {
	Spec    *spec.Spec
	Hosts   map[string]Observed // may have hosts that the Spec does not list
	Paused  string              // why all changes are paused; empty when they are not
	Removed map[string]bool     // the hosts that a person removed permanently
	// LastVMIDs are the VMIDs on each host when it last answered.
	LastVMIDs map[string][]int32
	// MoveCopies are the VMs that moves have restored, and that are not their guests yet.
	MoveCopies map[*homelabv1.VirtualMachine]bool
	// VerifyMark checks whether a VM is the guest that its mark names. If it is nil, no VM is ours.
	VerifyMark func(vm *homelabv1.VirtualMachine, guest string) Ownership
	Now        time.Time
}

// Fleet indexes the VMs and VMIDs of all hosts.
type Fleet struct {
	Hosts       map[string]*Host
	SortedHosts []*Host // by name
	// Ours lists the VMs whose mark verifies, by guest. For each guest of the Spec, Copies lists the VMs that
	// carry its mark but fail verification, and Named lists other VMs that have its name.
	Ours, Copies, Named map[string][]Place
	// Lost lists, by guest, the VMs with our mark that no longer count: those on removed hosts, and those that were replaced.
	Lost     map[string][]Place
	Used     map[int32][]Place  // by VMID: VMs and containers
	Leftover map[int32][]string // by VMID: hosts with volumes that no configuration names
	Last     map[int32]string   // by VMID: its last known host, if that host is not observed now
	Unseen   []string           // reasons why the list of VMs may be incomplete

	in       Input
	pve      map[string]*pveCluster
	unlisted map[vmKey]bool   // the VMs of indexUnlisted
	lastSeen map[string]Place // by guest
}

// New indexes what the hosts hold.
func New(in Input) *Fleet {
	f := &Fleet{
		Hosts: map[string]*Host{}, SortedHosts: Hosts(in.Spec, in.Hosts, in.Paused),
		Ours: map[string][]Place{}, Copies: map[string][]Place{}, Named: map[string][]Place{},
		Lost: map[string][]Place{}, Used: map[int32][]Place{}, Leftover: map[int32][]string{}, Last: map[int32]string{}, in: in,
		unlisted: map[vmKey]bool{}, lastSeen: map[string]Place{},
	}
	if in.VerifyMark == nil {
		f.in.VerifyMark = func(*homelabv1.VirtualMachine, string) Ownership {
			return Ownership{Why: "ownership markers cannot be verified without the fleet key"}
		}
	}
	for _, h := range f.SortedHosts {
		f.Hosts[h.Name] = h
		h.Removed = in.Removed[h.Name]
	}

	f.indexVMs()
	f.indexUnlisted()
	f.indexPVE()
	f.indexLastSeen()
	f.sortPlaces()
	f.findUnseen()
	return f
}

// Ownership is the result of verifying a VM's mark.
type Ownership struct {
	Ours       bool
	Replaced   bool   // it was ours, and another VM took its place after its host was removed
	Generation int32  // from the mark, when ours
	Why        string // why it is not ours, such as "it has no mark"
}

// Place is one VM or container on a host.
type Place struct {
	Host  string // the fleet's host, or the PVE node when it is none
	VM    *homelabv1.VirtualMachine
	Kind  string // qemu or lxc
	Owner Ownership
	Guest string // the guest's name, if the VM is ours
	Lost  bool   // the VM is in Fleet.Lost
}

// WhyNotOurs explains why the VM is not the expected guest.
func (p Place) WhyNotOurs() string {
	if p.Guest != "" {
		return "it is guest " + p.Guest
	}
	return p.Owner.Why
}

// IsMoveCopy reports whether a VM is one of Input.MoveCopies.
func (f *Fleet) IsMoveCopy(vm *homelabv1.VirtualMachine) bool { return f.in.MoveCopies[vm] }

// ShowsAllVMs reports whether all VMs of a host are visible, on the host itself or through its PVE cluster.
func (f *Fleet) ShowsAllVMs(h *Host) bool {
	return fact.IsYes(h.Obs.GetVmsKnown()) || f.isSeenThroughPVE(h)
}

// indexVMs indexes the VMs that each host reports, and the last known VMIDs of hosts that do not answer.
func (f *Fleet) indexVMs() {
	for _, h := range f.SortedHosts {
		if h.Removed {
			continue
		}
		if h.Obs == nil {
			for _, vmid := range f.in.LastVMIDs[h.Name] {
				f.Last[vmid] = h.Name
			}
			continue
		}

		for _, vm := range h.Obs.GetVms() {
			f.indexVM(h.Name, vm, false)
		}
		for _, vmid := range h.Obs.GetLeftoverVmids() {
			f.Leftover[vmid] = append(f.Leftover[vmid], h.Name)
		}
	}

	for name, vmids := range f.in.LastVMIDs { // hosts that left the Spec
		if f.Hosts[name] == nil && !f.in.Removed[name] {
			for _, vmid := range vmids {
				if h := f.Last[vmid]; h == "" || name < h {
					f.Last[vmid] = name
				}
			}
		}
	}
}

// indexVM indexes one VM by its mark, its name and its VMID. removed is true if its host was removed.
func (f *Fleet) indexVM(host string, vm *homelabv1.VirtualMachine, removed bool) {
	p := Place{Host: host, VM: vm, Kind: "qemu", Owner: Ownership{Why: "it has no ownership marker"}}
	if f.in.MoveCopies[vm] {
		p.Owner.Why = "it is the copy of an unfinished move"
		f.Used[vm.GetVmid()] = append(f.Used[vm.GetVmid()], p)
		return
	}

	if claimed, err := mark.Parse(vm.GetMark()); err == nil {
		p.Owner = f.in.VerifyMark(vm, claimed.Guest)
		switch {
		case p.Owner.Replaced, p.Owner.Ours && removed:
			p.Lost = true
			f.Lost[claimed.Guest] = append(f.Lost[claimed.Guest], p)
		case p.Owner.Ours:
			p.Guest = claimed.Guest
			f.Ours[claimed.Guest] = append(f.Ours[claimed.Guest], p)
		case f.in.Spec.Guests[claimed.Guest] != nil:
			f.Copies[claimed.Guest] = append(f.Copies[claimed.Guest], p)
		}
	} else if vm.GetMark() != "" {
		p.Owner.Why = err.Error()
	}

	if name := vm.GetName(); name != p.Guest && !p.Lost && f.in.Spec.Guests[name] != nil {
		f.Named[name] = append(f.Named[name], p)
	}
	f.Used[vm.GetVmid()] = append(f.Used[vm.GetVmid()], p)
}

// sortPlaces sorts all lists, so that the order of the observations does not matter.
func (f *Fleet) sortPlaces() {
	sortAll := func(list []Place) {
		slices.SortStableFunc(list, func(a, b Place) int {
			return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.VM.GetVmid(), b.VM.GetVmid()), cmp.Compare(a.Kind, b.Kind))
		})
	}
	for _, lists := range []map[string][]Place{f.Ours, f.Named, f.Copies, f.Lost} {
		for _, list := range lists {
			sortAll(list)
		}
	}
	for _, list := range f.Used {
		sortAll(list)
	}
}
