// Package diskslot says which slots of a VM hold the system disk and the data disks of a Spec, and how a guest finds
// and mounts them.
package diskslot

import (
	"regexp"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// System is the slot of a guest's system disk.
const System = "scsi0"

// CDROM is the slot of the drive for an ISO file.
const CDROM = "ide0"

var dataSlot = regexp.MustCompile(`^scsi([1-9]|[12][0-9]|30)$`)

// IsData reports whether a Spec can have a data disk in a slot.
func IsData(slot string) bool { return dataSlot.MatchString(slot) }

var driveSlot = regexp.MustCompile(`^(scsi|virtio|sata|ide)\d+$`)

// IsDrive reports whether a slot is on one of the VM's buses. The slots of EFI, TPM and detached disks are not.
func IsDrive(slot string) bool { return driveSlot.MatchString(slot) }

// ReturnTag returns the tag with which a placeholder VM shows that its disk in a slot returns to the guest, although the Spec does not
// name that disk. It is kept in Proxmox, so that it outlasts the controller's records.
func ReturnTag(slot string) string { return "hl-return-" + slot }

// SystemDiskOf returns the disk that the Spec's key disk stands for, or nil. In a VM without scsi0, that is the
// first disk that cannot be a data disk.
func SystemDiskOf(h *homelabv1.Hardware) *homelabv1.Disk {
	if i := slices.IndexFunc(h.GetDataDisks(), func(d *homelabv1.Disk) bool { return !IsData(d.GetSlot()) }); i >= 0 && h.GetSystemDisk() == nil {
		return h.GetDataDisks()[i]
	}
	return h.GetSystemDisk()
}

// AllDisks returns the system disk, which may be nil, and then the data disks.
func AllDisks(hw *homelabv1.Hardware) []*homelabv1.Disk {
	return slices.Concat([]*homelabv1.Disk{hw.GetSystemDisk()}, hw.GetDataDisks())
}
