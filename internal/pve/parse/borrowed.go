package parse

import (
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// IsBorrowed reports whether a drive is a data disk that its VM does not own: a disk of the host, a LUN, or a volume of another VMID.
// Proxmox neither frees nor reassigns such a disk. A Kubernetes volume does not count, because its CSI driver attaches it where it is needed.
func (d Drive) IsBorrowed(vmid int32) bool {
	isDisk := diskslot.IsDrive(d.Slot) && d.Slot != diskslot.System && !d.CDROM && !IsISO(d.Volid)
	return isDisk && (d.IsDevice() || (d.IsVolume() && Owner(d.Volid) != vmid && !IsCSIVolume(d.Volid)))
}

// BorrowedDrives returns the drives of a VM for which IsBorrowed is true.
func BorrowedDrives(vm *homelabv1.VirtualMachine) (borrowed []*homelabv1.Drive) {
	for _, d := range vm.GetDrives() {
		if (Drive{Slot: d.GetSlot(), Volid: d.GetVolid(), CDROM: d.GetCdrom()}).IsBorrowed(vm.GetVmid()) {
			borrowed = append(borrowed, d)
		}
	}
	return borrowed
}

// BootDisks returns the slots of the disks that the VM tries to boot from, in order.
func (c *Config) BootDisks() []string {
	order := strings.Split(Options(c.Main.Keys["boot"], "legacy")["order"], ";")
	if order[0] == "" {
		order = []string{c.Main.Keys["bootdisk"]}
	}
	return slices.DeleteFunc(order, func(slot string) bool {
		drive, _ := c.Drive(slot)
		return !diskslot.IsDrive(slot) || drive.CDROM
	})
}
