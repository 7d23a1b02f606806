package diskslot

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// FileSystemSetting returns the name of the size of a slot's file system in the changes of a step.
func FileSystemSetting(slot string) string { return slot + ".fileSystem" }

// UsableBytes returns the space of a file system that is used or free, or 0 if it was not measured.
func UsableBytes(m *homelabv1.DiskMount) int64 { return m.GetUsedBytes() + m.GetFreeBytes() }

// IsNearlyFull reports whether a file system has less than 10 % free, and less than a large disk needs.
func IsNearlyFull(m *homelabv1.DiskMount) bool {
	const plenty = 50 << 30

	return m.GetFreeBytes() < min(UsableBytes(m)/10, plenty)
}

// CanGrow reports whether a file system is proven to be smaller than its disk, which is one of disks.
func CanGrow(m *homelabv1.DiskMount, disks []*homelabv1.Disk) bool {
	return m.GetSupported() && m.GetSizeBytes() > 0 && slices.ContainsFunc(disks, func(d *homelabv1.Disk) bool {
		overhead := 256<<20 + d.GetSizeBytes()/1000 // the log of XFS, or a last block group that is too small for ext4
		return d.GetSlot() == m.GetSlot() && d.GetSizeBytes()-m.GetSizeBytes() > overhead
	})
}
