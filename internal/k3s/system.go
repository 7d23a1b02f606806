package k3s

import (
	"cmp"
	_ "embed"
	"slices"
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

//go:embed scripts/system.sh
var systemCheck string

// readSystem returns nil if the check has not run to its end.
func readSystem(sections map[string]Section) *homelabv1.GuestSystem {
	text, reason := readSection(sections, "system", 0)
	if reason != "" {
		return nil
	}

	s := &homelabv1.GuestSystem{SshKeys: map[string]string{}}
	for line := range strings.Lines(strings.ToValidUTF8(text, "")) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}

		switch value, more := words[1], words[2:]; words[0] {
		case "os":
			s.Os = value
		case "package":
			s.Packages = append(s.Packages, value)
		case "cgroup":
			s.CgroupV1 = true
		case "MemTotal:":
			s.TotalMemoryBytes = parseKiB(value)
		case "MemAvailable:":
			s.AvailableMemoryBytes = parseKiB(value)
		case "nameserver":
			s.Dns = append(s.Dns, value)
		case "key":
			s.SshKeys[value] += strings.Join(more, " ") + "\n"
		case "disk":
			s.Disks = append(s.Disks, value)
		case "mount":
			folder := cmp.Or(more...)
			supported := slices.Contains(more, "supported") && diskslot.MountPath.MatchString(folder)
			s.Mounts = append(s.Mounts, &homelabv1.DiskMount{Slot: value, Path: folder, Supported: supported, InFstab: slices.Contains(more, "fstab")})
		case "usage", "blocks":
			if len(s.Mounts) > 0 && len(more) > 0 {
				readUsage(s.Mounts[len(s.Mounts)-1], words)
			}
		}
	}
	separateOtherMounts(s)
	return s
}

// separateOtherMounts moves the mounts of the disks that have a device in place of a slot. It drops those of the system disk.
func separateOtherMounts(s *homelabv1.GuestSystem) {
	isDevice := func(name string) bool { return strings.HasPrefix(name, "/") }
	isSystemDisk := func(name string) bool {
		return slices.ContainsFunc(s.Mounts, func(m *homelabv1.DiskMount) bool {
			return m.GetSlot() == name && slices.Contains([]string{"/", "/boot", "/boot/efi"}, m.GetPath())
		})
	}

	for _, m := range s.Mounts {
		if isDevice(m.GetSlot()) && !isSystemDisk(m.GetSlot()) {
			s.OtherMounts = append(s.OtherMounts, &homelabv1.DiskMount{Slot: m.GetSlot(), Path: m.GetPath(), InFstab: m.GetInFstab()})
		}
	}
	s.Disks = slices.DeleteFunc(s.Disks, isDevice)
	s.Mounts = slices.DeleteFunc(s.Mounts, func(m *homelabv1.DiskMount) bool { return isDevice(m.GetSlot()) })
}

// readUsage adds a line of print_usage to the mount before it.
func readUsage(m *homelabv1.DiskMount, words []string) {
	switch {
	case words[0] == "blocks":
		count, _ := strconv.ParseInt(words[1], 10, 64)
		size, _ := strconv.ParseInt(words[2], 10, 64)
		m.SizeBytes = count * size
	case words[len(words)-1] == m.GetPath() && len(words) > 3: // after an unmount, df shows another file system
		m.SizeBytes = parseKiB(words[1])
		m.UsedBytes = parseKiB(words[2])
		m.FreeBytes = parseKiB(words[3])
	}
}

// parseKiB returns bytes, or 0 if the text is not a number.
func parseKiB(text string) int64 {
	kib, _ := strconv.ParseInt(text, 10, 64)
	return kib << 10
}

// Hostname returns the hostname that homelab gives to the guest of a Node.
func Hostname(node string) string {
	name, _, _ := strings.Cut(node, ".")
	return name
}
