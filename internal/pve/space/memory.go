package space

import (
	"cmp"
	"strconv"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// proxmoxMemory is about what the kernel, Proxmox's daemons and ours use, in bytes.
const proxmoxMemory = 3 << 29

// ReservedMemory returns the bytes that a host keeps of its memory, unless the Spec says otherwise. use may be nil.
//
// ZFS's cache counts in full if somebody has limited it. ZFS's own limit is half of the memory or more, and such a cache
// shrinks for guests. It counts with a tenth, which is the limit that Proxmox's installer sets.
func ReservedMemory(total int64, use *homelabv1.MemoryUse) int64 {
	cache := use.GetZfsMaxBytes()
	if unlimited := cache >= total*49/100; unlimited {
		cache = max(use.GetZfsMinBytes(), min(total/10, 16<<30))
	}
	return proxmoxMemory + cache
}

// CountsMemory reports whether a host counts a VM's memory: it may be running, or it starts with the host. vm may be nil.
func CountsMemory(vm *homelabv1.VirtualMachine) bool {
	return vm != nil && !vm.GetTemplate() && (vm.GetOnboot() || vm.GetPower() != homelabv1.Power_POWER_STOPPED)
}

// HasPinnedMemory reports whether a VM holds all its memory for as long as it runs.
func HasPinnedMemory(hw *homelabv1.Hardware) bool {
	return hw.GetOptions()["hugepages"] != "" || len(hw.GetPci()) > 0
}

// BalloonBytes returns the memory that Proxmox reclaims from a VM when its host runs short: all above the
// setting balloon. Proxmox reclaims none with shares 0, and none from a VM with a PCI device, whose memory is pinned.
func BalloonBytes(hw *homelabv1.Hardware) int64 {
	least, _ := strconv.ParseInt(cmp.Or(hw.GetOptions()["balloon"], "0"), 10, 32) // MiB; 0 without ballooning
	if least <= 0 || hw.GetOptions()["shares"] == "0" || HasPinnedMemory(hw) {
		return 0
	}
	return max(hw.GetMemoryBytes()-least<<20, 0)
}

// TotalBalloonBytes adds up BalloonBytes of the VMs that run or start with their host, except for one. It omits VMs with pending
// changes, which may run with other settings.
func TotalBalloonBytes(vms []*homelabv1.VirtualMachine, except int32) (bytes int64) {
	for _, vm := range vms {
		needsMemory := vm.GetOnboot() || vm.GetPower() == homelabv1.Power_POWER_RUNNING
		if vm.GetVmid() != except && !vm.GetTemplate() && len(vm.GetPending()) == 0 && needsMemory {
			bytes += BalloonBytes(vm.GetHardware())
		}
	}
	return bytes
}
