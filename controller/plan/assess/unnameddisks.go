package assess

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/xslices"
)

// A recreation replaces only the system disk. The disks that the owner has added in Proxmox wait in the placeholder VM like those of the
// Spec, and a tag of that VM says that they return.

// Unnamed returns the slots of the VM's data disks that do not come from the Spec, on any bus.
func (ds Disks) Unnamed() []string {
	named := ds.Named()
	system := ds.SystemSlot()
	return xslices.Filter(SlotsOf(disksOf(ds.g.VM)), func(slot string) bool {
		isData := diskslot.IsDrive(slot) && slot != system && slot != diskslot.System
		return isData && (!slices.Contains(named, slot) || !ds.Has(slot))
	})
}

// IsTagged reports whether the placeholder VM says that its disk in a slot returns.
func (ds Disks) IsTagged(slot string) bool {
	return len(ds.g.Placeholders) == 1 && slices.Contains(ds.g.Placeholders[0].VM.GetTags(), diskslot.ReturnTag(slot))
}

// TaggedElsewhere returns the slots of the returning disks in the guest's other placeholder VMs, such as one on its former host.
func (ds Disks) TaggedElsewhere() (slots []string) {
	for _, at := range ds.g.OtherPlaceholders {
		isTagged := func(slot string) bool { return slices.Contains(at.VM.GetTags(), diskslot.ReturnTag(slot)) }
		slots = append(slots, xslices.Filter(SlotsOf(disksOf(at.VM)), isTagged)...)
	}
	return slots
}

// SystemSlot returns the slot of the VM's system disk. It returns "" for an adopted VM that does not show which disk that is.
func (ds Disks) SystemSlot() string {
	if !ds.g.Adopted() {
		return diskslot.System
	}

	named := ds.Named()
	others := xslices.Filter(SlotsOf(disksOf(ds.g.VM)), func(slot string) bool { return diskslot.IsDrive(slot) && !slices.Contains(named, slot) })
	boots := xslices.Without(ds.g.VM.GetBootDisks(), func(slot string) bool { return slices.Contains(named, slot) })
	switch {
	case slices.Contains(boots, diskslot.System), len(others) == 0:
		return diskslot.System
	case len(boots) == 1:
		return boots[0]
	case len(boots) > 1:
		return ""
	case ds.DriveAt(diskslot.System) != nil, slices.Contains(others, diskslot.System):
		return diskslot.System
	case len(others) == 1 && ds.g.Record.RollbackDiskVM.UUID == "": // otherwise the system disk may have left already
		return others[0]
	}
	return ""
}

// DriveAt returns the VM's drive in a slot, or nil.
func (ds Disks) DriveAt(slot string) *homelabv1.Drive { return driveAt(ds.g.VM, slot) }

// IsHalfMoved reports whether an interrupted move has left the line of the same disk in both the VM and the placeholder VM.
func (ds Disks) IsHalfMoved(slot string) bool {
	drive := ds.DriveAt(slot)
	return drive != nil && len(ds.g.Placeholders) == 1 && drive.GetVolid() == driveAt(ds.g.Placeholders[0].VM, slot).GetVolid()
}

func driveAt(vm *homelabv1.VirtualMachine, slot string) *homelabv1.Drive {
	if i := slices.IndexFunc(vm.GetDrives(), func(d *homelabv1.Drive) bool { return d.GetSlot() == slot }); i >= 0 {
		return vm.GetDrives()[i]
	}
	return nil
}

// disksOf returns the attached disks of a VM, including those that it borrows.
func disksOf(vm *homelabv1.VirtualMachine) []*homelabv1.Disk {
	disks := slices.Clip(vm.GetDisks())
	for _, d := range parse.BorrowedDrives(vm) {
		if !HasDiskAt(disks, d.GetSlot()) {
			disks = append(disks, &homelabv1.Disk{Slot: d.GetSlot(), Storage: parse.Storage(d.GetVolid()), SizeBytes: d.GetSizeBytes()})
		}
	}
	return disks
}
