// Package space is the arithmetic of disks on storages: what a new one needs, and what an old one frees.
// The planner, the agent and the driver all use it, so that none of them refuses a creation after another
// one has allowed the destruction before it. The package is pure.
package space

import homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"

// firstWrites is what a guest writes to a new disk before anybody can look: a file system, packages, k3s.
const firstWrites = 2 << 30

// Provisioning is the value for a storage that is thin or not.
func Provisioning(thin bool) homelabv1.Provisioning {
	if thin {
		return homelabv1.Provisioning_PROVISIONING_THIN
	}
	return homelabv1.Provisioning_PROVISIONING_THICK
}

// OfVM is how many bytes the disks of a new VM need of each storage. image is as for SystemDisk.
func OfVM(hw *homelabv1.Hardware, image int64, of func(storage string) homelabv1.Provisioning) map[string]int64 {
	system := hw.GetSystemDisk()
	need := map[string]int64{system.GetStorage(): SystemDisk(of(system.GetStorage()), system.GetSizeBytes(), image)}
	for _, d := range hw.GetDataDisks() {
		need[d.GetStorage()] += DataDisk(of(d.GetStorage()), d.GetSizeBytes())
	}
	return need
}

// SystemDisk is how many bytes a new system disk needs. image is the size of the disk in its image; 0 when
// that is not known yet.
func SystemDisk(p homelabv1.Provisioning, size, image int64) int64 {
	return needs(p, size, image)
}

// DataDisk is how many bytes a new data disk needs. Proxmox makes those of whole GiB.
func DataDisk(p homelabv1.Provisioning, size int64) int64 {
	return needs(p, (size+1<<30-1)>>30<<30, 0)
}

func needs(p homelabv1.Provisioning, size, content int64) int64 {
	if p == homelabv1.Provisioning_PROVISIONING_THIN {
		return min(size, content+firstWrites)
	}
	return size
}

// Freed is how many bytes are sure to become free on a storage when a VM's disk is destroyed. A thin disk
// and a linked clone free only what was written. Proxmox does not say how much that is on most storages,
// so none of it is counted on.
func Freed(st *homelabv1.Storage, vm *homelabv1.VirtualMachine, d *homelabv1.Disk) int64 {
	thick := st.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THICK || st.GetType() == "lvm"
	if !thick || vm.GetLinkedClone() {
		return 0
	}
	return d.GetSizeBytes()
}
