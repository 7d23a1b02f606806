package plantest

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/setting"
)

func (vm *VM) hasData(slot string) bool { return indexOfSlot(vm.Hardware.GetDataDisks(), slot) >= 0 }

// changeMounts changes a guest's /etc/fstab.
func (w *World) changeMounts(s *homelabv1.Step, vm *VM) {
	if !vm.Booted || vm.Power != homelabv1.Power_POWER_RUNNING {
		w.recordViolation("step %s mounts in VM %d, which has not booted", s.GetId(), vm.VMID)
	}
	for _, c := range s.GetChanges() {
		if slot := setting.Parse(c).Device; setting.Parse(c).HasNewValue() && (!vm.hasData(slot) || slices.Contains(vm.Plugged, slot)) {
			w.recordViolation("step %s mounts %s, which is no disk of VM %d", s.GetId(), slot, vm.VMID)
		}
	}
	table := records.Guest{Mounts: vm.Mounts}
	table.RecordMounts(s.GetChanges())
	vm.Mounts = table.Mounts
}

// checkMounts records a violation if k3s is installed in a guest before the Spec's disks are mounted.
func (w *World) checkMounts(s *homelabv1.Step, vm *VM) {
	for _, d := range w.guest(vm.Guest).DataDisks {
		attached := vm.hasData(d.Slot) && !slices.Contains(vm.Plugged, d.Slot)
		if !vm.Data && attached && d.Mount != "" && vm.Mounts[d.Slot] != d.Mount {
			w.recordViolation("step %s starts k3s before %s is mounted", s.GetId(), d.Mount)
		}
	}
}

func (vm *VM) seenMounts() (all []*homelabv1.Mount) {
	for _, slot := range slices.Sorted(maps.Keys(vm.Mounts)) {
		all = append(all, &homelabv1.Mount{Slot: slot, Path: vm.Mounts[slot], Mounted: vm.hasData(slot)})
	}
	return all
}

// HasClaimFiles reports whether a VM mounts the disk with the files of its guest's claim at the folder of local volumes.
func (w *World) HasClaimFiles(vm *VM) bool { return w.slotOfClaim(vm) != "" }

func (w *World) slotOfClaim(vm *VM) string {
	for slot, folder := range vm.Mounts {
		if folder == k3s.StorageDir && vm.DataDisks[slot] == w.ClaimDisks[vm.Guest] {
			return slot
		}
	}
	return ""
}

func (w *World) seenFolders(vm *VM) *homelabv1.VolumeFolders {
	switch folder := k3s.StorageDir + "/pvc-" + vm.Guest; {
	case w.ClaimDisks[vm.Guest] == "":
		return nil
	case w.HasClaimFiles(vm):
		return &homelabv1.VolumeFolders{WithFiles: []string{folder}, Disks: map[string]*homelabv1.FolderDisk{folder: {Slot: w.slotOfClaim(vm)}}}
	}
	return &homelabv1.VolumeFolders{}
}
