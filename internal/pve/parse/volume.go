package parse

import (
	"path"
	"regexp"
	"strconv"
	"strings"
)

var (
	storageName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9\-_.]*$`)
	sizeText    = regexp.MustCompile(`^(\d+(?:\.\d+)?)([KMGT]?)$`)

	// These patterns match the disk image names that Proxmox's plugins accept (parse_volname). On a
	// storage with a path, the folder gives the owner's VMID. On other storages, the name does.
	inFolder  = regexp.MustCompile(`^(?:\d+/[^/\s]+/)?(\d+)/([^/\s]+\.(?:raw|qcow2|vmdk|subvol))$`)
	snapshot  = regexp.MustCompile(`^snap-.*\.qcow2$`)
	inPool    = regexp.MustCompile(`^(?:(?:base|basevol)-\d+-\S+/)?(?:vm|base|subvol|basevol)-(\d+)-[^/\s]+$`)
	claimName = regexp.MustCompile(`^vm-\d+-pvc-`)
	givenName = regexp.MustCompile(`^(?:vm|base|subvol|basevol)-(\d+)-(?:disk-\d+|cloudinit|state-[^/]+)(?:\.(?:raw|qcow2|vmdk|subvol))?$`)
)

// Storage returns the storage of a volume id, or "" if the text is not a volume id ("none",
// "cdrom", a path).
func Storage(volid string) string {
	storage, name, ok := strings.Cut(volid, ":")
	if !ok || name == "" || !storageName.MatchString(storage) {
		return ""
	}
	return storage
}

// Owner returns the VMID that owns a disk image, by Proxmox's rules. On a storage with a path that
// is the image's folder (201 for local:201/old.raw), otherwise the number in its name. Owner
// returns 0 for other volumes: ISO files, backups, and the snapshot files that back a disk.
func Owner(volid string) int32 {
	name := strings.TrimPrefix(volid, Storage(volid)+":")
	m := inFolder.FindStringSubmatch(name)
	if m != nil && snapshot.MatchString(m[2]) {
		return 0
	}
	if m == nil {
		m = inPool.FindStringSubmatch(name)
	}
	return matchVMID(m)
}

// HasGeneratedName reports whether a disk image has a name that Proxmox generates, with its owner's VMID. An
// image with any other name was put there by hand.
func HasGeneratedName(volid string) bool {
	owner := Owner(volid)
	return owner != 0 && matchVMID(givenName.FindStringSubmatch(path.Base(strings.TrimPrefix(volid, Storage(volid)+":")))) == owner
}

// matchVMID returns the first submatch as a number, or 0 if there is none.
func matchVMID(match []string) int32 {
	if match == nil {
		return 0
	}
	n, err := strconv.ParseInt(match[1], 10, 32)
	if err != nil {
		return 0
	}
	return int32(n)
}

// VolumeName returns the last part of a volume id: vm-201-disk-0.raw.
func VolumeName(volid string) string { return volid[strings.LastIndexAny(volid, "/:")+1:] }

// Base returns the name of a linked clone's base volume (base-9-disk-0.raw), or "" if volid is not
// a linked clone.
func Base(volid string) string {
	for part := range strings.SplitSeq(strings.TrimPrefix(volid, Storage(volid)+":"), "/") {
		if strings.HasPrefix(part, "base-") && part != path.Base(volid) {
			return part
		}
	}
	return ""
}

// BaseVolume returns the full id of a linked clone's base volume, or "" if volid names no base.
func BaseVolume(volid string) string {
	base := Base(volid)
	if base == "" {
		return ""
	}
	before, _, _ := strings.Cut(volid, base+"/")
	return before + base
}

// IsISO reports whether a volume is an ISO file. An ISO has no owner, and many VMs can use it.
func IsISO(volid string) bool {
	storage := Storage(volid)
	return storage != "" && strings.HasPrefix(strings.TrimPrefix(volid, storage+":"), "iso/")
}

// Format returns the format of a disk image, by its name: qcow2, vmdk or raw.
func Format(volid string) string {
	if ext := path.Ext(volid); ext == ".qcow2" || ext == ".vmdk" {
		return ext[1:]
	}
	return "raw"
}

// Snippet returns the storage and the file name of a snippet's volume.
func Snippet(volid string) (storage, name string) {
	storage, name, _ = strings.Cut(volid, ":snippets/")
	return storage, name
}

// Size parses a size in Proxmox's format (98K, 64M, 1G, 2T, or bytes).
func Size(s string) (bytes int64, ok bool) {
	m := sizeText.FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}
	n, err := strconv.ParseFloat(m[1], 64)
	if err != nil {
		return 0, false
	}
	return int64(n * float64(int64(1)<<map[string]int{"": 0, "K": 10, "M": 20, "G": 30, "T": 40}[m[2]])), true
}

// IsForeign reports whether a volume in a VM's configuration belongs to another VMID. Proxmox does
// not delete such a volume with the VM.
func IsForeign(volid string, vmid int32) bool {
	owner := Owner(volid)
	return owner != 0 && owner != vmid
}

// IsCSIVolume reports whether the Proxmox CSI plugin created the volume for a
// PersistentVolumeClaim. No VM configuration refers to such a volume while its pod is not running.
func IsCSIVolume(volid string) bool { return claimName.MatchString(VolumeName(volid)) }

// IsUnusedSlot reports whether a slot holds a detached disk (unused0).
func IsUnusedSlot(slot string) bool { return strings.HasPrefix(slot, "unused") }
