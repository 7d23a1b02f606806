package mount

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
)

// zeroEnds is what sha256sum prints for 2 MiB of zeros.
const zeroEnds = "5647f05ec18958947d32874eeb788fa396a05d0bab7c1b71f112ceb7e9b31eee  -"

// The exit codes of blkid. It says "nothing" also when it cannot read the disk.
const (
	blkidFound   = "0"
	blkidNothing = "2"
)

// fileSystems are those that are mounted as they are.
var fileSystems = []string{"ext2", "ext3", "ext4", "xfs", "btrfs"}

// disk is a data disk and its folder, as the guest sees them.
type disk struct {
	slot, folder string

	device     string // /dev/sdb; empty if the guest does not show the disk
	blkid      string
	fileSystem string // or another signature, such as crypto_LUKS
	partitions string
	zeroEnds   bool   // its first and its last MiB were read, and hold only zeros
	realFolder string // without symbolic links
	hasContent bool   // of the folder
}

// parseDisk reads the output of inspect.sh.
func parseDisk(slot, folder, out string) disk {
	values := map[string]string{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		values[key] = value
	}
	return disk{
		slot: slot, folder: folder, device: values["device"], blkid: values["blkid"], fileSystem: values["TYPE"], partitions: values["PTTYPE"],
		zeroEnds: values["ends"] == zeroEnds, realFolder: values["folder"], hasContent: values["content"] != "",
	}
}

// isEmpty reports whether the disk provably has no data.
func (d disk) isEmpty() bool {
	return d.blkid == blkidNothing && d.zeroEnds && d.fileSystem+d.partitions == ""
}

// manualMountFix is the fix for a disk that the user must mount.
const manualMountFix = "\nto mount the disk yourself, remove its mount key from the Spec"

// diskRefusal returns why the disk is neither formatted nor mounted, or no text.
func (d disk) diskRefusal(guest string) remediation.Text {
	format := remediation.Textf("\n%v", remediation.InGuest(guest, "to format the disk, if it has no data that you need", "mkfs.ext4 -F "+diskslot.Device(d.slot)))
	switch {
	case d.device == "":
		return remediation.Textf("the guest has no %s\n%v", diskslot.Device(d.slot), remediation.Restart.To("remove the disk's options serial and wwn, or", guest))
	case d.isEmpty():
	case d.partitions != "":
		return remediation.Textf("the disk has a partition table%s", manualMountFix)
	case d.blkid == blkidNothing:
		return remediation.Textf("the disk has no file system, but is unreadable or not blank%s", format)
	case d.blkid != blkidFound || d.fileSystem == "":
		return remediation.Textf("the disk's content is unknown, because blkid exited with code %s\n%v",
			d.blkid, remediation.InGuest(guest, "to see why", "blkid -p "+diskslot.Device(d.slot)))
	case !slices.Contains(fileSystems, d.fileSystem):
		return remediation.Textf("the disk contains %q, not ext4, xfs or btrfs%s", d.fileSystem, manualMountFix)
	}
	return remediation.Text{}
}

// activeMount is a file system that is mounted now.
type activeMount struct{ device, folder string }

// guestState is what a guest mounts at its boot, and what it has mounted now.
type guestState struct {
	name  string
	table fstab
	now   []activeMount
}

// deviceAt returns the device that is visible at a folder, or "" if it is no mount point.
func (g guestState) deviceAt(folder string) string {
	for _, m := range slices.Backward(g.now) {
		if m.folder == folder {
			return m.device
		}
	}
	return ""
}

// folderRefusal returns why the disk cannot be mounted at its folder, or no text. vacated is true if the folder is in a disk
// that is unmounted first, so that its content is not known yet.
func (g guestState) folderRefusal(d disk, vacated bool) remediation.Text {
	elsewhere := slices.IndexFunc(g.now, func(m activeMount) bool { return m.device == d.device })
	other := g.table.find(func(e entry) bool {
		return e.slot() == "" && (e.folder == d.folder) != (e.device == diskslot.Device(d.slot))
	})

	switch at := g.deviceAt(d.folder); {
	case at == d.device:
	case elsewhere >= 0 && g.table.entryForSlot(d.slot).folder == "":
		return remediation.Textf("the disk is already mounted at %q\nset that folder in the Spec, or unmount the disk and remove its line from /etc/fstab", g.now[elsewhere].folder)
	case other.folder != "":
		return remediation.Textf("/etc/fstab mounts %q at %q\nremove that line in the guest", other.device, other.folder)
	case vacated:
	case at != "":
		return remediation.Textf("%q is mounted there\nunmount it, or choose another folder", at)
	case d.realFolder != d.folder:
		return remediation.Textf("the folder is a link to %q\nset that path in the Spec", d.realFolder)
	case d.hasContent && g.table.entryForSlot(d.slot).folder != "":
		return bothHaveFilesRefusal(g.name, d)
	case d.hasContent:
		return remediation.Textf("the folder has files, which the disk would hide\nthe next plan moves them onto the disk; if it does not, upgrade the controller")
	}
	return remediation.Text{}
}

// bothHaveFilesRefusal returns the refusal to mount a disk with data on a folder that has files. Its fix moves the files to
// where no removal of k3s deletes them.
func bothHaveFilesRefusal(guest string, d disk) remediation.Text {
	aside := d.folder + ".old"
	if isWithin(d.folder, "/var/lib/rancher") {
		aside = "/var/lib/k3s-storage.old"
	}
	return remediation.Textf("both the folder and the disk have files\n"+
		"to use the folder's files, set this mount on a new disk in another slot, and mount this disk elsewhere\n%v",
		remediation.Exec.To("to use the disk's files, stop everything that uses the folder and rename it", guest, "--", "mv", "-T", d.folder, aside))
}
