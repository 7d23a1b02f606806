// Package parse parses Proxmox VE's configuration files, status files and command output. It is
// pure: it takes text and returns values. The driver and the agent use it for their own host, and
// hlctl uses it for hosts that have no agent yet.
//
// It supports the formats of PVE 8 and 9, and its tests use transcripts of the real programs. The
// lab's simulated Proxmox does not use this package, because a shared bug would cancel out.
package parse

import (
	"crypto/sha1"
	"encoding/hex"
	"maps"
	"math"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// Config is one VM's configuration file (qemu-server/N.conf).
type Config struct {
	// Main holds the current settings.
	Main Section
	// Pending holds the changes that take effect at the next cold start, including the "delete"
	// key. It has no keys if nothing is pending.
	Pending Section
	// Snapshots holds each snapshot's full configuration, in file order.
	Snapshots []Section
	// Digest is the file's SHA-1 in hex, the value for qm's --digest.
	Digest string
	// hasUnparsed is true if the file has content that the other fields do not represent.
	hasUnparsed bool
}

// Section is one section of a VM's configuration file.
type Section struct {
	// Name is the text in brackets. It is empty for the main section.
	Name string
	// Keys holds the settings. Malformed lines are dropped, as Proxmox drops them at its next
	// write.
	Keys map[string]string
	// Description is the decoded description, without a trailing newline.
	Description string
}

var (
	sectionLine = regexp.MustCompile(`^\[([^\]]+)\]\s*$`)
	settingLine = regexp.MustCompile(`^([a-z][a-z_\-]*\d*):\s*(.*?)\s*$`)
	driveKey    = regexp.MustCompile(`^(ide|sata|scsi|virtio|efidisk|tpmstate|unused)\d+$`)
	netKey      = regexp.MustCompile(`^net(\d+)$`)
	macValue    = regexp.MustCompile(`^[0-9A-Fa-f]{2}(:[0-9A-Fa-f]{2}){5}$`)
	encoded     = regexp.MustCompile(`%[0-9A-Fa-f]{2}`)
	markText    = regexp.MustCompile(`(?:^|\s)(hl1:\S+)`)
)

// VM parses a VM's configuration file. It never fails, and skips lines that it cannot parse.
func VM(text []byte) *Config {
	sum := sha1.Sum(text)
	c := &Config{Digest: hex.EncodeToString(sum[:]), Main: Section{Keys: map[string]string{}}}
	c.Pending = Section{Name: "PENDING", Keys: map[string]string{}}
	cloudinit := Section{Keys: map[string]string{}} // describes the last generated cloud-init ISO; discarded

	section := &c.Main
	var described []string
	endSection := func() {
		section.Description = strings.Join(described, "\n")
		described = nil
	}

	for line := range strings.Lines(string(text)) {
		line = strings.TrimRight(line, "\r\n")
		if m := sectionLine.FindStringSubmatch(line); m != nil {
			endSection()
			switch name := m[1]; {
			case strings.EqualFold(name, "PENDING"):
				section = &c.Pending
			case strings.HasPrefix(name, "special:"):
				section = &cloudinit
			default:
				c.Snapshots = append(c.Snapshots, Section{Name: name, Keys: map[string]string{}})
				section = &c.Snapshots[len(c.Snapshots)-1]
			}
			continue
		}

		if comment, ok := strings.CutPrefix(line, "#"); ok {
			described = append(described, Decode(comment))
			continue
		}
		if m := settingLine.FindStringSubmatch(line); m != nil {
			section.Keys[m[1]] = m[2]
		} else if strings.TrimSpace(line) != "" {
			c.hasUnparsed = true
		}
	}

	endSection()
	c.hasUnparsed = c.hasUnparsed || len(cloudinit.Keys) > 0
	return c
}

// Decode undoes Proxmox's percent-encoding of a description line. Unencoded text is unchanged.
func Decode(s string) string {
	return encoded.ReplaceAllStringFunc(s, func(code string) string {
		b, _ := hex.DecodeString(code[1:]) // the pattern matched two hex digits
		return string(b)
	})
}

// Options parses a Proxmox property string such as "local:x,size=4G". If the first part has no "=",
// it is stored under the key def.
func Options(value, def string) map[string]string {
	m := map[string]string{}
	for i, part := range strings.Split(value, ",") {
		k, v, ok := strings.Cut(part, "=")
		switch {
		case ok:
			m[k] = v
		case i == 0 && part != "":
			m[def] = part
		}
	}
	return m
}

// HalfBuilt reports whether the file holds only the lock of an unfinished create or destroy, which
// reserves the VMID until the task ends. An empty file counts too, because unlocking leaves one
// behind. A damaged file does not count as empty.
func (c *Config) HalfBuilt() bool {
	if c.hasUnparsed || len(c.Snapshots) > 0 || len(c.Pending.Keys) > 0 || c.Main.Description != "" {
		return false
	}
	lock := c.Main.Keys["lock"]
	onlyLock := len(c.Main.Keys) == 1 && (lock == "create" || lock == "destroyed")
	return len(c.Main.Keys) == 0 || onlyLock
}

// cloneBegun is the description that a clone has until its settings are copied
// (PVE/API2/Qemu.pm).
const cloneBegun = "qmclone temporary file"

// CloneBegun reports whether the file holds only the placeholder that qm clone writes first, with
// or without its lock.
func (c *Config) CloneBegun() bool {
	if c.hasUnparsed || len(c.Snapshots) > 0 || len(c.Pending.Keys) > 0 || strings.TrimSpace(c.Main.Description) != cloneBegun {
		return false
	}
	onlyLock := len(c.Main.Keys) == 1 && c.Lock() == "clone"
	return len(c.Main.Keys) == 0 || onlyLock
}

// Unfinished reports whether a create, clone or destroy is incomplete. The VMID may then own
// volumes that the configuration does not list.
func (c *Config) Unfinished() bool { return c.HalfBuilt() || c.CloneBegun() || c.Lock() == "clone" }

// Mark returns the first ownership mark in the description, or "".
func (c *Config) Mark() string {
	if m := markText.FindStringSubmatch(c.Main.Description); m != nil {
		return m[1]
	}
	return ""
}

// Marks returns all ownership marks in the description.
func (c *Config) Marks() []string {
	var marks []string
	for word := range strings.FieldsSeq(c.Main.Description) {
		if strings.HasPrefix(word, "hl1:") && word != "hl1:" {
			marks = append(marks, word)
		}
	}
	return marks
}

// UUID returns the smbios1 uuid in lower case, or "" if it is not set.
func (c *Config) UUID() string {
	return strings.ToLower(Options(c.Main.Keys["smbios1"], "uuid")["uuid"])
}

// GenerationID returns the VM's vmgenid, or "" if it has none. The values 0 and 1 turn the device off, and ask for a new ID.
func (c *Config) GenerationID() string {
	if id := c.Main.Keys["vmgenid"]; len(id) > 1 {
		return strings.ToLower(id)
	}
	return ""
}

// Name returns the VM's name, or "" if it has none.
func (c *Config) Name() string { return c.Main.Keys["name"] }

// HibernationLock is the lock of a VM that is suspended to disk. The next start removes it.
const HibernationLock = "suspended"

// BackupLock is the lock of a VM during its backup.
const BackupLock = "backup"

// Prelaunch is QEMU's status before the guest has run. Proxmox starts QEMU in that state to back up a stopped VM.
const Prelaunch = "prelaunch"

// Lock returns the configuration's lock, or "" if it is unlocked.
func (c *Config) Lock() string { return c.Main.Keys["lock"] }

// IsTemplate reports whether the VM is a template.
func (c *Config) IsTemplate() bool { return parseBool(c.Main.Keys["template"]) }

// Protection reports whether the protection flag is set, so that Proxmox refuses to destroy the VM.
func (c *Config) Protection() bool { return parseBool(c.Main.Keys["protection"]) }

// OnBoot reports whether the VM starts when its host boots.
func (c *Config) OnBoot() bool { return parseBool(c.Main.Keys["onboot"]) }

// HasGuestAgent reports whether the QEMU guest agent is enabled.
func (c *Config) HasGuestAgent() bool {
	return parseBool(Options(c.Main.Keys["agent"], "enabled")["enabled"])
}

// MemoryBytes returns the configured memory, or Proxmox's default of 512 MiB.
func (c *Config) MemoryBytes() int64 {
	return parseMebibytes(Options(c.Main.Keys["memory"], "current")["current"], 512)
}

// CPUs returns the number of virtual CPUs: vcpus if set, otherwise cores times sockets.
func (c *Config) CPUs() int32 {
	if n := c.VCPUs(); n > 0 {
		return n
	}
	return parseInt32(c.Main.Keys["cores"], 1) * c.Sockets()
}

// VCPUs returns how many virtual CPUs are plugged in at start; 0 means all.
func (c *Config) VCPUs() int32 { return parseInt32(c.Main.Keys["vcpus"], 0) }

// Sockets returns the number of CPU sockets, at least 1.
func (c *Config) Sockets() int32 { return max(1, parseInt32(c.Main.Keys["sockets"], 1)) }

// Tags returns the tags in lower case, sorted and without duplicates.
func (c *Config) Tags() []string {
	// Proxmox keeps upper case only if datacenter.cfg allows it. We ignore case.
	tags := strings.FieldsFunc(strings.ToLower(c.Main.Keys["tags"]), func(r rune) bool { return strings.ContainsRune(";, ", r) })
	slices.Sort(tags)
	return slices.Compact(tags)
}

// SnapshotNames returns the snapshots' names in file order.
func (c *Config) SnapshotNames() []string {
	var names []string
	for _, s := range c.Snapshots {
		names = append(names, s.Name)
	}
	return names
}

// Drive is one disk, drive or unused volume of a VM.
type Drive struct {
	// Slot is the configuration key: scsi0, ide2, unused0, efidisk0.
	Slot string
	// Volid is the volume (local:201/vm-201-disk-0.raw), "none", "cdrom" or a path.
	Volid string
	// SizeBytes is the size option, or 0 if the drive has none.
	SizeBytes int64
	// CDROM is true for media=cdrom: an ISO or the cloud-init volume.
	CDROM bool
	// Shared is true for shared=1: all nodes have the file or device.
	Shared bool
	// NotReplicated is true for replicate=0.
	NotReplicated bool
	// Serial is the serial number that the guest sees, if one is set.
	Serial string
}

// IsVolume reports whether the drive is a volume on a Proxmox storage.
func (d Drive) IsVolume() bool { return Storage(d.Volid) != "" }

// IsDisk reports whether the drive is an attached volume, rather than a CD-ROM or an unused volume.
func (d Drive) IsDisk() bool {
	return d.IsVolume() && !d.CDROM && !IsUnusedSlot(d.Slot)
}

// IsCloudInit reports whether this is the cloud-init drive that Proxmox generates. It can be on any
// bus.
func (d Drive) IsCloudInit() bool {
	return d.CDROM && d.IsVolume() && strings.Contains(d.Volid[strings.LastIndexAny(d.Volid, ":/")+1:], "cloudinit")
}

// IsDevice reports whether the drive is the path of a file or device on the host.
func (d Drive) IsDevice() bool { return strings.HasPrefix(d.Volid, "/") }

// Drives returns the section's drives, sorted by slot.
func (s Section) Drives() []Drive {
	var drives []Drive
	for key, value := range s.Keys {
		if !driveKey.MatchString(key) {
			continue
		}
		o := Options(value, "file")
		size, _ := Size(o["size"])
		drives = append(drives, Drive{
			Slot: key, Volid: o["file"], SizeBytes: size, CDROM: o["media"] == "cdrom", Serial: o["serial"],
			Shared: parseBool(o["shared"]), NotReplicated: o["replicate"] != "" && !parseBool(o["replicate"]),
		})
	}
	sort.Slice(drives, func(i, j int) bool { return drives[i].Slot < drives[j].Slot })
	return drives
}

// Drive returns the drive in a slot of the main section.
func (c *Config) Drive(slot string) (Drive, bool) {
	for _, d := range c.Main.Drives() {
		if d.Slot == slot {
			return d, true
		}
	}
	return Drive{}, false
}

// Sections returns all sections that can refer to volumes.
func (c *Config) Sections() []Section {
	return append([]Section{c.Main, c.Pending}, c.Snapshots...)
}

// Paths returns the host files and devices that any section uses as drives.
func (c *Config) Paths() []string {
	var paths []string
	for _, s := range c.Sections() {
		for _, d := range s.Drives() {
			if d.IsDevice() {
				paths = append(paths, d.Volid)
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// Volumes returns the volumes that any section refers to, including saved memory states, sorted and
// without duplicates.
func (c *Config) Volumes() []string {
	var volumes []string
	for _, s := range c.Sections() {
		for _, d := range s.Drives() {
			if d.IsVolume() {
				volumes = append(volumes, d.Volid)
			}
		}
		if state := s.Keys["vmstate"]; Storage(state) != "" {
			volumes = append(volumes, state)
		}
	}
	slices.Sort(volumes)
	return slices.Compact(volumes)
}

// Snippets returns the volumes of the VM's own cloud-init files (cicustom), sorted.
func (c *Config) Snippets() []string {
	return slices.Sorted(maps.Values(Options(c.AtNextStart().Main.Keys["cicustom"], "")))
}

// NIC is one network interface of a VM.
type NIC struct {
	// Index is the number in the key: 0 for net0.
	Index int
	// Model is the emulated card, such as virtio.
	Model string
	// MAC is the hardware address, upper case.
	MAC string
	// Bridge is the host bridge, or empty if the NIC has none.
	Bridge string
	// VLAN is the VLAN tag, or 0 if untagged.
	VLAN int
	// Firewall is true if Proxmox's firewall filters the NIC.
	Firewall bool
}

// NICs returns the network interfaces, sorted by index.
func (c *Config) NICs() []NIC {
	var nics []NIC
	for key, value := range c.Main.Keys {
		m := netKey.FindStringSubmatch(key)
		if m == nil {
			continue
		}

		index, _ := strconv.Atoi(m[1])
		n := NIC{Index: index}
		for k, v := range Options(value, "model") {
			switch {
			case k == "bridge":
				n.Bridge = v
			case k == "tag":
				n.VLAN = int(parseInt32(v, 0))
			case k == "firewall":
				n.Firewall = parseBool(v)
			case k == "model":
				n.Model = v
			case k == "macaddr":
				n.MAC = strings.ToUpper(v)
			case macValue.MatchString(v): // virtio=BC:24:11:...
				n.Model = k
				n.MAC = strings.ToUpper(v)
			}
		}
		nics = append(nics, n)
	}

	sort.Slice(nics, func(i, j int) bool { return nics[i].Index < nics[j].Index })
	return nics
}

// parseBool parses a Proxmox boolean.
func parseBool(s string) bool {
	switch strings.ToLower(s) {
	case "1", "on", "yes", "true":
		return true
	}
	return false
}

func parseInt32(s string, def int32) int32 {
	if n, err := strconv.ParseInt(s, 10, 32); err == nil {
		return int32(n)
	}
	return def
}

func parseMebibytes(s string, def int64) int64 {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && n <= math.MaxInt64>>20 {
		return n << 20
	}
	return def << 20
}

// AtNextStart returns the configuration with its pending changes applied, as after the next cold
// start.
func (c *Config) AtNextStart() *Config {
	next := &Config{Main: Section{Keys: map[string]string{}}, Digest: c.Digest}
	maps.Copy(next.Main.Keys, c.Main.Keys)
	for _, k := range c.PendingDeletions() {
		delete(next.Main.Keys, k)
	}
	for k, v := range c.Pending.Keys {
		if k != "delete" {
			next.Main.Keys[k] = v
		}
	}
	return next
}

// PendingDeletions returns the keys that the next cold start deletes.
func (c *Config) PendingDeletions() []string {
	keys := splitList(c.Pending.Keys["delete"])
	for i, k := range keys {
		keys[i] = strings.TrimLeft(k, "!")
	}
	return keys
}
