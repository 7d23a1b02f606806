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

var dataSlot = regexp.MustCompile(`^scsi([1-9]|[12][0-9]|30)$`)

// IsData reports whether a Spec can have a data disk in a slot.
func IsData(slot string) bool { return dataSlot.MatchString(slot) }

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
