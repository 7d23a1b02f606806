package parse

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// IsOwnCloudInitSlot reports whether some release of homelab puts a cloud-init drive into the slot.
func IsOwnCloudInitSlot(slot string) bool { return strings.HasPrefix(slot, "scsi") || slot == "ide2" }

// EjectedCloudInit returns the slot of the empty CD drive that a VM has in place of its cloud-init drive, or "". That
// drive is the only record of a move without it.
func (c *Config) EjectedCloudInit() (slot string) {
	for _, d := range c.AtNextStart().Main.Drives() {
		if d.IsCloudInit() {
			return ""
		}
		if d.CDROM && d.Volid == "none" && IsOwnCloudInitSlot(d.Slot) {
			slot = d.Slot
		}
	}
	return slot
}

// HasCloudInitElsewhere reports whether our cloud-init drive is on another storage than the system disk.
func (c *Config) HasCloudInitElsewhere() bool {
	system, _ := c.Drive(diskslot.System)
	return system.IsVolume() && slices.ContainsFunc(c.Main.Drives(), func(d Drive) bool {
		return d.IsCloudInit() && IsOwnCloudInitSlot(d.Slot) && Storage(d.Volid) != Storage(system.Volid)
	})
}
