package proxmox

import (
	"fmt"
	"os"

	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/space"
)

// guestMemory returns the limits of the VMs and containers that run or start at boot, and how much of that is idle, in bytes.
// A VM with a mark is never idle, because a new one has yet to touch its memory. Nor is a running guest that pvestatd has
// not measured, or one whose memory is pinned.
func (d *Driver) guestMemory(vms []*homelabv1.VirtualMachine, node string, guests []parse.ClusterGuest) (limits, idle int64) {
	text, _ := os.ReadFile(d.host.PVEPath(".rrd")) // without it, no guest is measured
	measured := parse.RunningGuests(text)
	addIdle := func(vmid int32, limit int64, runs bool) {
		if !runs {
			idle += limit
		} else if used := measured[vmid]; used > 0 {
			idle += max(limit-used, 0)
		}
	}

	for _, vm := range vms {
		if !space.CountsMemory(vm) {
			continue
		}
		limits += vm.GetMemoryBytes()
		if hw := vm.GetHardware(); vm.GetMark() == "" && !space.HasPinnedMemory(hw) {
			addIdle(vm.GetVmid(), vm.GetMemoryBytes()-space.BalloonBytes(hw), vm.GetPower() != homelabv1.Power_POWER_STOPPED)
		}
	}

	for _, g := range guests {
		if g.Type != "lxc" || g.Node != node {
			continue
		}
		ct, err := d.host.CachedContainer(node, g.VMID)
		if err != nil {
			continue
		}

		_, seenRunning := measured[g.VMID]
		grouped, _ := files.Exists(d.host.Path("sys/fs/cgroup/lxc", fmt.Sprint(g.VMID)))
		if runs := grouped || seenRunning; runs || ct.OnBoot {
			limits += ct.MemoryBytes
			addIdle(g.VMID, ct.MemoryBytes, runs)
		}
	}
	return limits, idle
}
