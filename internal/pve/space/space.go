// Package space calculates how much storage a new disk needs, how much an old disk frees, and how much memory ballooning frees.
// The planner, the agent and the driver share it, so that one of them never refuses to create a VM
// after another has allowed the old VM to be destroyed. The package is pure.
package space

import homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"

// firstWrites estimates the bytes that a guest writes to a new disk right away: a file system,
// packages and k3s.
const firstWrites = 2 << 30

// MaxRootPercent is the use of a host's root file system above which no step writes files to it. Proxmox fails when it is full.
const MaxRootPercent = 95

// Provisioning converts a storage's thin flag to the enum.
func Provisioning(thin bool) homelabv1.Provisioning {
	if thin {
		return homelabv1.Provisioning_PROVISIONING_THIN
	}
	return homelabv1.Provisioning_PROVISIONING_THICK
}

// NeededByVM returns the bytes that a new VM's disks need on each storage. linked and image are as for NeededBySystemDisk.
func NeededByVM(hw *homelabv1.Hardware, linked bool, image int64, of func(storage string) homelabv1.Provisioning) map[string]int64 {
	system := hw.GetSystemDisk()
	need := map[string]int64{system.GetStorage(): NeededBySystemDisk(of(system.GetStorage()), linked, system.GetSizeBytes(), image)}
	for _, d := range hw.GetDataDisks() {
		need[d.GetStorage()] += NeededByDataDisk(of(d.GetStorage()), d.GetSizeBytes())
	}
	return need
}

// NeededBySystemDisk returns the bytes that a new system disk needs. image is the size of the disk in the
// image file, or 0 if it is not known yet. A linked clone is thin on every storage.
func NeededBySystemDisk(p homelabv1.Provisioning, linked bool, size, image int64) int64 {
	if linked {
		p = homelabv1.Provisioning_PROVISIONING_THIN
	}
	return bytesNeeded(p, size, image)
}

// NeededByDataDisk returns the bytes that a new data disk needs. Proxmox allocates data disks in whole GiB.
func NeededByDataDisk(p homelabv1.Provisioning, size int64) int64 {
	return bytesNeeded(p, (size+1<<30-1)>>30<<30, 0)
}

func bytesNeeded(p homelabv1.Provisioning, size, content int64) int64 {
	if p == homelabv1.Provisioning_PROVISIONING_THIN {
		return min(size, content+firstWrites)
	}
	return size
}

// FreedByDisk returns the bytes that destroying a VM's disk is sure to free. A thin disk or a linked
// clone frees only what was written, and on most storages Proxmox does not report that amount.
// FreedByDisk returns 0 for those.
func FreedByDisk(st *homelabv1.Storage, vm *homelabv1.VirtualMachine, d *homelabv1.Disk) int64 {
	thick := st.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THICK
	if !thick || vm.GetLinkedClone() {
		return 0
	}
	return d.GetSizeBytes()
}
