package parse

import (
	"bytes"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// IsOwnCloudInitSlot reports whether some release of homelab puts a cloud-init drive into the slot.
func IsOwnCloudInitSlot(slot string) bool { return strings.HasPrefix(slot, "scsi") || slot == "ide2" }

// CopiedSerial is the serial number of an empty cloud-init drive of which the guest has a copy. As a part of the
// configuration, it is set together with the ejection, and follows the VM into backups and snapshots.
const CopiedSerial = "hl-copied-to-guest"

// EjectedCloudInit returns the slot of the empty CD drive that a VM has in place of its cloud-init drive, or "". That
// drive is the only record of an ejection.
func (c *Config) EjectedCloudInit() (slot string) {
	drives := c.AtNextStart().Main.Drives()
	if slices.ContainsFunc(drives, Drive.IsCloudInit) {
		return ""
	}

	for _, d := range drives {
		if d.IsCopiedCloudInit() {
			return d.Slot
		}
		if d.CDROM && d.Volid == "none" && IsOwnCloudInitSlot(d.Slot) {
			slot = d.Slot
		}
	}
	return slot
}

// IsCopiedCloudInit reports whether this is an empty cloud-init drive of which the guest has a copy.
func (d Drive) IsCopiedCloudInit() bool { return d.Volid == "none" && d.Serial == CopiedSerial }

// HasCloudInitChanges reports whether a configuration has settings that its cloud-init drive does not have yet.
func HasCloudInitChanges(config []byte) bool {
	return bytes.Contains(config, []byte("\n[special:cloudinit]"))
}

// HasCloudInitElsewhere reports whether our cloud-init drive is on another storage than the system disk.
func (c *Config) HasCloudInitElsewhere() bool {
	system, _ := c.Drive(diskslot.System)
	return system.IsVolume() && slices.ContainsFunc(c.Main.Drives(), func(d Drive) bool {
		return d.IsCloudInit() && IsOwnCloudInitSlot(d.Slot) && Storage(d.Volid) != Storage(system.Volid)
	})
}
