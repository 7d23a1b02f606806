package mount

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/xslices"
)

const (
	// orderOptions let the guest boot without the disk, and start its services after the mount.
	orderOptions = "nofail,x-systemd.before=local-fs.target"
	// bootOptions also grow the file system with its disk, and mark the line as the agent's.
	bootOptions = orderOptions + ",x-systemd.growfs," + diskslot.MountMark
)

// entry is one line of /etc/fstab. A comment has only its text.
type entry struct {
	text           string
	device, folder string
	options        []string
}

// slot returns the slot of a line that an agent has written, or "".
func (e entry) slot() string {
	if slot, ok := diskslot.OfDevice(e.device); ok && slices.Contains(e.options, diskslot.MountMark) {
		return slot
	}
	return ""
}

// userOptions returns the options that a user has chosen for the file system, such as noatime. It skips those that say when
// to mount, because they could contradict bootOptions.
func (e entry) userOptions() string {
	return strings.Join(slices.Insert(xslices.Without(e.options, func(o string) bool {
		return strings.HasPrefix(o, "x-") || strings.HasPrefix(o, "comment=") || slices.Contains([]string{"defaults", "nofail", "noauto", "_netdev"}, o)
	}), 0, "defaults"), ",")
}

// fstab is the file /etc/fstab.
type fstab []entry

func parseFstab(text string) fstab {
	var table fstab
	for line := range strings.Lines(text) {
		e := entry{text: strings.TrimSuffix(line, "\n")}
		if f := strings.Fields(line); len(f) > 1 && !strings.HasPrefix(f[0], "#") {
			e.device = f[0]
			e.folder = path.Clean(f[1])
			if len(f) > 3 {
				e.options = strings.Split(f[3], ",")
			}
		}
		table = append(table, e)
	}
	return table
}

func (t fstab) String() string {
	var b strings.Builder
	for _, e := range t {
		b.WriteString(e.text + "\n")
	}
	return b.String()
}

// find returns the last line that matches, or the zero entry.
func (t fstab) find(match func(entry) bool) entry {
	for _, e := range slices.Backward(t) {
		if match(e) {
			return e
		}
	}
	return entry{}
}

// entryForSlot returns the agent's line for a slot, or the zero entry.
func (t fstab) entryForSlot(slot string) entry {
	return t.find(func(e entry) bool { return e.slot() == slot })
}

// withDisk returns the table with the disk's line in place of other lines for its slot or its folder.
func (t fstab) withDisk(d disk, options string) fstab {
	return append(slices.DeleteFunc(t.withoutSlot(d.slot), func(e entry) bool { return e.folder == d.folder }),
		parseFstab(fmt.Sprintf("%s %s %s %s,%s 0 2", diskslot.Device(d.slot), d.folder, d.fileSystem, options, bootOptions))...)
}

func (t fstab) withoutSlot(slot string) fstab {
	return xslices.Without(t, func(e entry) bool { return e.slot() == slot })
}

// k3sGuardDropIn returns a drop-in for k3s's unit that fails its start while a disk is not mounted, or "" without disks. systemd
// tries again every few seconds. A dependency on the mount would not, and would stop k3s at every unmount.
func (t fstab) k3sGuardDropIn() string {
	var b strings.Builder
	for _, e := range t {
		if e.slot() != "" && diskslot.MountPath.MatchString(e.folder) {
			fmt.Fprintf(&b, "ExecStartPre=/bin/sh -c 'mountpoint -q %s || { echo data disk %s is not mounted at %[1]s; exit 1; }'\n", e.folder, e.slot())
		}
	}
	if b.Len() == 0 {
		return ""
	}
	return "# Written by hl-agent, for the key mount in the Spec.\n[Service]\n" + b.String()
}
