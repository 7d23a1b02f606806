package parse

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// ListedBackup is a backup in the content of a storage.
type ListedBackup struct {
	Volid        string `json:"volid"`
	VMID         int32  `json:"vmid"`
	Subtype      string `json:"subtype"`
	Began        int64  `json:"ctime"`
	Size         int64  `json:"size"`
	Protected    int    `json:"protected"`
	Encrypted    isSet  `json:"encrypted"`
	Notes        string `json:"notes"` // only their first line
	Verification struct {
		State string `json:"state"`
	} `json:"verification"`
}

// isSet is true for a field that is either 1 or a key's fingerprint.
type isSet bool

func (s *isSet) UnmarshalJSON(value []byte) error {
	*s = isSet(!slices.Contains([]string{"null", "false", "0", `""`}, string(value)))
	return nil
}

// VMBackups parses the content of a storage, and returns the usable backups of VMs, newest first.
func VMBackups(output string) ([]ListedBackup, error) {
	const unfinishedSize = 1 // on a Proxmox Backup Server

	var all []ListedBackup
	if err := json.Unmarshal([]byte(output), &all); err != nil {
		return nil, fmt.Errorf("the list of backups is not valid: %w", err)
	}

	slices.SortStableFunc(all, func(a, b ListedBackup) int { return cmp.Compare(b.Began, a.Began) })
	return slices.DeleteFunc(all, func(b ListedBackup) bool {
		return b.Subtype != "qemu" || b.Size <= unfinishedSize || b.Verification.State == "failed"
	}), nil
}

// BackupAttributes parses the attributes of one backup, which have all lines of its notes.
func BackupAttributes(output string) (notes string, protected bool, err error) {
	var attributes struct {
		Notes     string `json:"notes"`
		Protected isSet  `json:"protected"`
	}
	if err := json.Unmarshal([]byte(output), &attributes); err != nil {
		return "", false, fmt.Errorf("the attributes of the backup are not valid: %w", err)
	}
	return attributes.Notes, bool(attributes.Protected), nil
}

// A description cannot imitate this line, because Proxmox encodes its colons.
var savedDisk = regexp.MustCompile(`(?m)^#qmdump#map:([^:\s]+):[^:\s]+:([^:\s]*):`)

// SavedDisks returns the storage of each disk in a backup, by slot. config is the output of pvesm extractconfig.
func SavedDisks(config string) map[string]string {
	disks := map[string]string{}
	for _, m := range savedDisk.FindAllStringSubmatch(config, -1) {
		disks[m[1]] = m[2]
	}
	return disks
}

var (
	hostAccessKey = regexp.MustCompile(`^(args|hookscript|ivshmem|vmstate|(hostpci|usb|serial|parallel|virtiofs)\d+)$`)
	virtualDevice = regexp.MustCompile(`^(socket|(host=)?spice(,usb3=\d)?)$`)
	// harmlessCD matches an empty drive, an ISO file, and a cloud-init drive, which a restore creates anew.
	harmlessCD = regexp.MustCompile(`^(none|[^:/]+:(iso/[^/]+|(\d+/)?vm-\d+-cloudinit(\.\w+)?))$`)
)

// HostAccess returns the settings that give a VM access to its host, or to a disk for which isOwn is false, as "key: value". It
// ignores the headings of sections, because pending settings take effect at the next start.
func HostAccess(config string, isOwn func(Drive) bool) (all []string) {
	for line := range strings.Lines(config) {
		m := settingLine.FindStringSubmatch(strings.TrimRight(line, "\r\n"))
		if m == nil {
			continue
		}

		key, value := m[1], m[2]
		isForeign := func(d Drive) bool { return !isOwn(d) && (!d.CDROM || !harmlessCD.MatchString(d.Volid)) }
		hasForeignDisk := slices.ContainsFunc(Section{Keys: map[string]string{key: value}}.Drives(), isForeign)
		if hasForeignDisk || (hostAccessKey.MatchString(key) && !virtualDevice.MatchString(value)) {
			all = append(all, key+": "+value)
		}
	}
	return all
}

// IsExcludedDrive reports whether a setting of HostAccess is a drive with backup=0. A restore turns such a line into a comment.
func IsExcludedDrive(setting string) bool {
	key, value, _ := strings.Cut(setting, ": ")
	backup := Options(value, "file")["backup"]
	return driveKey.MatchString(key) && !IsUnusedSlot(key) && backup != "" && !parseBool(backup)
}

var (
	// provenDamage matches what zstd, gzip, lzop, vma and a Proxmox Backup Server say about wrong or missing bytes.
	provenDamage = regexp.MustCompile(`Decoding error|premature end|invalid compressed data|unexpected end of file|Checksum error|` +
		`Compressed data violation|wrong vma extent header|wrong CRC checksum|chunk with wrong digest|` +
		`/\.chunks/\S+ failed: No such file or directory`)
	// missingEnd proves nothing if vma reads from a decompressor, which may have failed to read the storage.
	missingEnd = regexp.MustCompile(`short vma extent|detected missing clusters`)
)

// Damage returns the words with which a failed restore proves that an archive is damaged, or "".
func Damage(volid, output string) string {
	if strings.HasSuffix(volid, ".vma") {
		return cmp.Or(provenDamage.FindString(output), missingEnd.FindString(output))
	}
	return provenDamage.FindString(output)
}
