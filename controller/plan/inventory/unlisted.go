package inventory

import (
	"maps"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// A Spec changes only the hosts that it lists and enables. The marks on the fleet's other hosts count all the same, or
// a guest there would be created a second time.

// vmKey identifies a VM on any host.
type vmKey struct {
	vmid int32
	uuid string
}

// indexUnlisted indexes the VMs with a mark on the hosts that answer and that the Spec does not list. They are reduced to
// what a PVE cluster shows of other nodes, so that no rule takes them for VMs that it may change.
func (f *Fleet) indexUnlisted() {
	for _, name := range slices.Sorted(maps.Keys(f.in.Hosts)) {
		seen := f.in.Hosts[name]
		if f.Hosts[name] != nil || f.in.Removed[name] || !seen.Answers() || f.isListedUnderOtherName(name, seen.Observation) {
			continue
		}
		for _, vm := range seen.Observation.GetVms() {
			if vm.GetMark() != "" && !vm.GetTemplate() {
				f.unlisted[vmKey{vm.GetVmid(), vm.GetUuid()}] = true
				f.indexVM(name, &homelabv1.VirtualMachine{Vmid: vm.GetVmid(), Name: vm.GetName(), Mark: vm.GetMark(), Uuid: vm.GetUuid()}, false)
			}
		}
	}
}

// isListedUnderOtherName reports whether the Spec has a host under another name, as after its agent was set up again. Standalone
// hosts often have equal node names, so both must also show the same VM.
func (f *Fleet) isListedUnderOtherName(name string, o *homelabv1.Observation) bool {
	return slices.ContainsFunc(f.SortedHosts, func(h *Host) bool {
		sameNode := h.Name != name && h.InService() && nodeName(h) == o.GetNodeName()
		return sameNode && slices.ContainsFunc(h.Seen.Observation.GetVms(), func(vm *homelabv1.VirtualMachine) bool {
			return slices.ContainsFunc(o.GetVms(), func(other *homelabv1.VirtualMachine) bool {
				return other.GetVmid() == vm.GetVmid() && other.GetUuid() == vm.GetUuid()
			})
		})
	})
}

// LastSeen returns where a VM of a guest was when a disabled or unlisted host last answered, unless a PVE cluster shows
// that host now.
func (f *Fleet) LastSeen(guest string) (at Place, ok bool) {
	at, ok = f.lastSeen[guest]
	return at, ok
}

func (f *Fleet) indexLastSeen() {
	for _, name := range slices.Sorted(maps.Keys(f.in.Hosts)) {
		seen := f.in.Hosts[name]
		listed := f.Hosts[name]
		observed := seen.Answers()
		if listed != nil {
			observed = listed.Want.Enabled
		}
		if observed || f.in.Removed[name] || f.isListedUnderOtherName(name, seen.Observation) || f.isSeenThroughPVE(&Host{Name: name, Seen: seen}) {
			continue
		}

		for _, vm := range seen.Observation.GetVms() {
			if m, err := mark.Parse(vm.GetMark()); err == nil && f.in.VerifyMark(vm, m.Guest).Ours {
				f.lastSeen[m.Guest] = Place{Host: name, VM: vm, Kind: "qemu", Guest: m.Guest}
			}
		}
	}
}
