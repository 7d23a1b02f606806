package args

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/pve/parse"
)

// ListStoragesFor lists the status and space of the storages that allow one of the content types, and contacts no other.
// With --storage, pvesm would contact all storages and only filter its output (PVE/API2/Storage/Status.pm).
func ListStoragesFor(content []string) Call {
	return pvesm("status", "--content", strings.Join(content, ","))
}

// VolumePath prints the file, device or address under which QEMU opens a volume.
func VolumePath(volid string) Call {
	return pvesm("path", volid)
}

// AllocSmall allocates a raw volume of the size of a cloud-init drive.
func AllocSmall(storage string, vmid int32, name string) Call {
	return pvesm("alloc", storage, strconv.Itoa(int(vmid)), name, FormatSize(CloudInitBytes), "--format", "raw")
}

// EjectCloudInit empties a cloud-init drive. Proxmox frees its volume.
func EjectCloudInit(vmid int32, slot, digest string) Call {
	return qm(vmid, "set", "--"+slot, "none,media=cdrom", "--digest", digest)
}

// EjectCopiedCloudInit empties a cloud-init drive, and marks it as copied into the guest.
func EjectCopiedCloudInit(vmid int32, slot, digest string) Call {
	return qm(vmid, "set", "--"+slot, "none,media=cdrom,serial="+parse.CopiedSerial, "--digest", digest)
}

// InsertCloudInit puts the cloud-init drive into an empty CD drive or a free slot.
func InsertCloudInit(vmid int32, slot, storage, digest string) Call {
	return qm(vmid, "set", "--"+slot, storage+":cloudinit", "--digest", digest)
}

// SetDrive gives a VM a drive that exists already. value is its line in a configuration.
func SetDrive(vmid int32, slot, value, digest string) Call {
	return qm(vmid, "set", "--"+slot, value, "--digest", digest)
}

// DeleteDrive removes a drive from a VM's configuration. Proxmox leaves a disk alone that the VM does not own.
func DeleteDrive(vmid int32, slot, digest string) Call {
	return qm(vmid, "set", "--delete", slot, "--digest", digest)
}

var (
	diskOption = regexp.MustCompile(`^--((?:scsi|virtio|sata|ide)\d+)$`)
	emptyDisk  = regexp.MustCompile(`^[\w.-]+:[\d.]+(,|$)`)
)

// EmptyDisks returns the slots for which the call allocates a disk without content.
func (c Call) EmptyDisks() (slots []string) {
	for i := 1; i < len(c.Args); i++ {
		m := diskOption.FindStringSubmatch(c.Args[i-1])
		value := c.Args[i]
		if m != nil && emptyDisk.MatchString(value) && !strings.Contains(value, "import-from") {
			slots = append(slots, m[1])
		}
	}
	return slots
}

// ListBackups lists the backups on a storage.
func ListBackups(node, storage string) Call {
	return Call{Program: "pvesh", Args: []string{"get", "/nodes/" + node + "/storage/" + storage + "/content", "--content", "backup", "--output-format", "json"}}
}

// ExtractConfig prints the configuration in a backup.
func ExtractConfig(volid string) Call {
	return pvesm("extractconfig", volid)
}
