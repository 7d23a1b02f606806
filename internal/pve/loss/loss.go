// Package loss lists the data that is lost when a VM is destroyed. The planner writes the list into
// the step, and the user confirms it. The controller, the agent and the driver each compare it with
// the VM before they act. The package is pure. The planner decides which losses must be confirmed
// by name.
package loss

import (
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Of lists the volumes and snapshots that Proxmox would delete with a VM. It skips the slots in
// moved, whose disks are moved away first.
func Of(vm *homelabv1.VirtualMachine, moved ...string) *homelabv1.Loss {
	l := &homelabv1.Loss{Snapshots: slices.Clone(vm.GetSnapshots())}
	for _, v := range vm.GetVolumes() {
		if !parse.IsForeign(v.GetVolid(), vm.GetVmid()) && !slices.Contains(moved, v.GetSlot()) {
			l.Volumes = append(l.Volumes, &homelabv1.Volume{Volid: v.GetVolid(), Slot: v.GetSlot(), SizeBytes: v.GetSizeBytes()})
		}
	}
	return l
}

// Unlisted describes the losses in now that listed lacks, or returns "" if there are none. A nil
// listed allows no loss.
func Unlisted(listed, now *homelabv1.Loss) string {
	more := &homelabv1.Loss{}
	for _, v := range now.GetVolumes() {
		named := slices.ContainsFunc(listed.GetVolumes(), func(l *homelabv1.Volume) bool { return l.GetVolid() == v.GetVolid() })
		if !named && !isIncoming(listed, v.GetSlot(), parse.Storage(v.GetVolid()), v.GetSizeBytes()) {
			more.Volumes = append(more.Volumes, v)
		}
	}
	for _, d := range now.GetIncoming() {
		if !isIncoming(listed, d.GetSlot(), d.GetStorage(), d.GetSizeBytes()) {
			more.Incoming = append(more.Incoming, d)
		}
	}

	more.Snapshots = without(now.GetSnapshots(), listed.GetSnapshots())
	more.Claims = without(now.GetClaims(), listed.GetClaims())
	return strings.Join(Lines(more), ", ")
}

func isIncoming(l *homelabv1.Loss, slot, storage string, bytes int64) bool {
	return slices.ContainsFunc(l.GetIncoming(), func(d *homelabv1.Disk) bool {
		return d.GetSlot() == slot && d.GetStorage() == storage && d.GetSizeBytes() == bytes
	})
}

func without(all, some []string) []string {
	return xslices.Without(all, func(name string) bool { return slices.Contains(some, name) })
}

// Lines returns one readable line for each item of a Loss.
func Lines(l *homelabv1.Loss) []string {
	var lines []string
	for _, v := range l.GetVolumes() {
		about := v.GetSlot()
		if v.GetSizeBytes() > 0 {
			about += ", " + human.Size(v.GetSizeBytes())
		}
		lines = append(lines, fmt.Sprintf("volume %s (%s)", v.GetVolid(), about))
	}
	for _, d := range l.GetIncoming() {
		lines = append(lines, fmt.Sprintf("disk %s (%s on %s)", d.GetSlot(), human.Size(d.GetSizeBytes()), d.GetStorage()))
	}
	for _, name := range l.GetSnapshots() {
		lines = append(lines, "snapshot "+name)
	}
	for _, claim := range l.GetClaims() {
		lines = append(lines, "the data of claim "+claim)
	}
	return lines
}
