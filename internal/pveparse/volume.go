package pveparse

import (
	"path"
	"regexp"
	"strconv"
	"strings"
)

var (
	storageName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9\-_.]*$`)
	sizeText    = regexp.MustCompile(`^(\d+(?:\.\d+)?)([KMGT]?)$`)

	// What the plugins of Proxmox take for the name of a disk image (parse_volname).
	// On storages with a path the folder names the owner, on others the name itself.
	inFolder  = regexp.MustCompile(`^(?:\d+/[^/\s]+/)?(\d+)/([^/\s]+\.(?:raw|qcow2|vmdk|subvol))$`)
	snapshot  = regexp.MustCompile(`^snap-.*\.qcow2$`)
	inPool    = regexp.MustCompile(`^(?:(?:base|basevol)-\d+-\S+/)?(?:vm|base|subvol|basevol)-(\d+)-[^/\s]+$`)
	claimName = regexp.MustCompile(`^vm-\d+-pvc-`)
	givenName = regexp.MustCompile(`^(?:vm|base|subvol|basevol)-(\d+)-(?:disk-\d+|cloudinit|state-[^/]+)(?:\.(?:raw|qcow2|vmdk|subvol))?$`)
)

// Storage is the storage of a volume id; empty when the text is no volume id
// ("none", "cdrom", a path).
func Storage(volid string) string {
	storage, name, ok := strings.Cut(volid, ":")
	if !ok || name == "" || !storageName.MatchString(storage) {
		return ""
	}
	return storage
}

// Owner is the VMID whose disk image a volume is, as Proxmox judges it: on a storage
// with a path the folder that holds it (local:201/old.raw is 201's), else the number
// in its name. It is 0 for what is no disk image: ISO files, backups, and the snapshot
// files that a disk stands on.
func Owner(volid string) int32 {
	name := strings.TrimPrefix(volid, Storage(volid)+":")
	m := inFolder.FindStringSubmatch(name)
	if m != nil && snapshot.MatchString(m[2]) {
		return 0
	}
	if m == nil {
		m = inPool.FindStringSubmatch(name)
	}
	return vmid(m)
}

// Given tells whether a disk image has a name that Proxmox gives by itself, with its
// owner's VMID. One of another name was put there by a person.
func Given(volid string) bool {
	owner := Owner(volid)
	return owner != 0 && vmid(givenName.FindStringSubmatch(path.Base(strings.TrimPrefix(volid, Storage(volid)+":")))) == owner
}

// vmid is the number that a name's match begins with; 0 is none.
func vmid(match []string) int32 {
	if match == nil {
		return 0
	}
	n, err := strconv.ParseInt(match[1], 10, 32)
	if err != nil {
		return 0
	}
	return int32(n)
}

// VolumeName is the last part of a volume's name: vm-201-disk-0.raw.
func VolumeName(volid string) string { return volid[strings.LastIndexAny(volid, "/:")+1:] }

// Base is the volume that a linked clone stands on, as the last part of its name
// (base-9-disk-0.raw); empty when it is no linked clone.
func Base(volid string) string {
	for _, part := range strings.Split(strings.TrimPrefix(volid, Storage(volid)+":"), "/") {
		if strings.HasPrefix(part, "base-") && part != path.Base(volid) {
			return part
		}
	}
	return ""
}

// BaseVolume is the id of the volume that a linked clone stands on; empty when the
// name tells of none.
func BaseVolume(volid string) string {
	base := Base(volid)
	if base == "" {
		return ""
	}
	before, _, _ := strings.Cut(volid, base+"/")
	return before + base
}

// ISO tells whether a volume is an ISO file: nobody's disk, and many may have it.
func ISO(volid string) bool {
	storage := Storage(volid)
	return storage != "" && strings.HasPrefix(strings.TrimPrefix(volid, storage+":"), "iso/")
}

// Size reads a size as Proxmox writes it (98K, 64M, 1G, 2T, or bytes).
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

// Foreign tells whether a volume in the configuration of a VM belongs to another VMID. Proxmox does not
// free it with that VM.
func Foreign(volid string, vmid int32) bool {
	owner := Owner(volid)
	return owner != 0 && owner != vmid
}

// OfKubernetes tells whether the Proxmox CSI plugin made a volume for a claim. No configuration names
// such a volume while its pod does not run.
func OfKubernetes(volid string) bool { return claimName.MatchString(VolumeName(volid)) }

// Unused tells whether a slot is that of a disk that was detached from its VM (unused0).
func Unused(slot string) bool { return strings.HasPrefix(slot, "unused") }
