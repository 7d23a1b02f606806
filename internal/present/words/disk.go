package words

import (
	"fmt"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/text/human"
)

// MeasuredMounts returns the file systems on a guest's data disks whose usage is known.
func MeasuredMounts(g *controllerv1.GuestStatus) []*homelabv1.DiskMount {
	all := slices.Clone(g.GetLook().GetK3S().GetSystem().GetMounts())
	return slices.DeleteFunc(all, func(m *homelabv1.DiskMount) bool { return diskslot.UsableBytes(m) == 0 })
}

// UsedPercent returns the used share of a file system as df does, or "" if it was not measured.
func UsedPercent(m *homelabv1.DiskMount) string {
	usable := diskslot.UsableBytes(m)
	if usable == 0 {
		return ""
	}
	return fmt.Sprintf("%d%%", (100*m.GetUsedBytes()+usable-1)/usable)
}

// Usage says how full a file system is.
func Usage(m *homelabv1.DiskMount) string {
	return fmt.Sprintf("%s is %s full, with %s free", m.GetPath(), UsedPercent(m), human.Size(m.GetFreeBytes()))
}

// Disk describes a disk of a guest, with the usage of its file systems.
func Disk(g *controllerv1.GuestStatus, d *homelabv1.Disk) string {
	text := human.Size(d.GetSizeBytes()) + " on " + d.GetStorage()
	for _, m := range MeasuredMounts(g) {
		if m.GetSlot() == d.GetSlot() {
			text += "; " + Usage(m)
		}
	}
	return text
}
