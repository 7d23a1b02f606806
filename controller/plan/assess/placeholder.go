package assess

import (
	"cmp"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Data disks survive the recreation of their guest. In between they are attached to a placeholder VM, which homelab creates
// on the same host. A disk that left the Spec, or that somebody detached, stays in the placeholder VM.

// PlaceholderVM is a placeholder VM with its guest.
type PlaceholderVM struct {
	Guest, Host string
	VM          *homelabv1.VirtualMachine
}

// Disks returns all disks in the placeholder VM, including those that somebody had detached from the guest.
func (h PlaceholderVM) Disks() []*homelabv1.Disk {
	disks := slices.Clone(disksOf(h.VM))
	for _, v := range h.VM.GetVolumes() {
		if parse.IsUnusedSlot(v.GetSlot()) {
			disks = append(disks, &homelabv1.Disk{Slot: v.GetSlot(), Storage: parse.Storage(v.GetVolid()), SizeBytes: v.GetSizeBytes()})
		}
	}
	return disks
}

// findPlaceholder sets the guest's placeholder VM: the VM seen on its host, or else the recorded one. Placeholder VMs stay behind
// when a guest moves or is renamed; those become OtherPlaceholders.
func findPlaceholder(st *State, g *Guest) {
	g.Placeholder = g.Record.Placeholder
	for _, p := range st.Fleet.Used[g.Placeholder.VMID] {
		if _, ours := GuestOfPlaceholder(p.Guest); ours {
			g.Placeholder = records.PlaceholderVM{}
		}
	}

	for _, p := range st.Fleet.Ours[PlaceholderName(g.Name)] {
		if p.Host != g.Want.Host {
			g.OtherPlaceholders = append(g.OtherPlaceholders, p)
			continue
		}
		g.Placeholders = append(g.Placeholders, p)
		g.Placeholder = records.PlaceholderVM{VMID: g.Placeholders[0].VM.GetVmid(), UUID: g.Placeholders[0].VM.GetUuid()}
	}

	if was := g.Want.Was; was != "" && st.Spec.Guests[was] == nil {
		g.OtherPlaceholders = append(g.OtherPlaceholders, st.Fleet.Ours[PlaceholderName(was)]...)
	}
}

// Placeholders returns all observed placeholder VMs, sorted by guest.
func (st *State) Placeholders() []PlaceholderVM {
	var all []PlaceholderVM
	for _, name := range slices.Sorted(maps.Keys(st.Fleet.Ours)) {
		guest, ok := GuestOfPlaceholder(name)
		if !ok {
			continue
		}
		for _, p := range st.Fleet.Ours[name] {
			all = append(all, PlaceholderVM{Guest: guest, Host: p.Host, VM: p.VM})
		}
	}
	return all
}

// RetiredVMs returns the VMs that moves have retired, sorted by guest. Like placeholder VMs, they only keep disks.
func (st *State) RetiredVMs() (all []PlaceholderVM) {
	for name, places := range st.Fleet.Ours {
		if guest, ok := mark.GuestOfRetired(name); ok {
			for _, at := range places {
				all = append(all, PlaceholderVM{Guest: guest, Host: at.Host, VM: at.VM})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b PlaceholderVM) int { return cmp.Compare(a.Guest, b.Guest) })
	return all
}

// IsRetired reports whether the VM is one of the RetiredVMs.
func (h PlaceholderVM) IsRetired() bool { return mark.IsRetired(h.VM.GetMark()) }

// HasStrandedVolume reports whether a VM that retains disks is empty, while a volume with its VMID is attached to no VM. The
// volume may be a disk whose move was interrupted, and of which the host agent has no record.
func (st *State) HasStrandedVolume(host string, vm *homelabv1.VirtualMachine) bool {
	return len(vm.GetVolumes())+len(vm.GetDisks()) == 0 && slices.Contains(st.Fleet.Hosts[host].Obs.GetLeftoverVmids(), vm.GetVmid())
}

// NeedsPlaceholder reports whether a placeholder VM has, or may have, a disk that returns to its guest.
func (st *State) NeedsPlaceholder(h PlaceholderVM) bool {
	g := st.Guest(h.Guest)
	awaited := func(slot string) bool { return HasDiskAt(h.Disks(), slot) && !g.Disks().Has(slot) }
	switch {
	case st.HasStrandedVolume(h.Host, h.VM):
		return true
	case g == nil:
		return false
	case g.Record.Lifecycle().VM == records.VMDeleted: // no edit of the Spec would give up its unnamed disks
		return slices.ContainsFunc(g.Disks().Wanted(), awaited)
	}
	return slices.ContainsFunc(slices.Concat(g.Disks().Wanted(), g.Disks().Waiting()), awaited)
}

// NeedsRetainedDisk reports whether the VM of a retained disk's guest has no system disk.
func (st *State) NeedsRetainedDisk(k RetainedDisk) bool {
	g := st.Guest(k.RetainedDisk.Guest)
	return g != nil && st.MissingSystemDisk(g) != nil
}
