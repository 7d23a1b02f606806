package spec

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

var (
	// systemFolders have files of the image, or are emptied at a boot.
	systemFolders = regexp.MustCompile(`^/((bin|boot|dev|etc|lib|lib64|proc|root|run|sbin|sys|tmp|usr|var/(lib/cloud|lock|run))(/.*)?|home|var/(cache|log|tmp))$`)
	// k3sFolders contain the state of one k3s installation. A data disk would carry that state into a recreated VM.
	k3sFolders = regexp.MustCompile(`^/var/lib/(cni|kubelet|rancher)(/.*)?$`)
)

// renamingOptions change the name by which a guest finds a disk.
var renamingOptions = []string{"product", "serial", "vendor", "wwn"}

// readMount reads the folder of a data disk. g has the guest's earlier disks.
func readMount(d *mapping, disk DataDisk, g *Guest, userData *cloudinit.Config) string {
	text, ok := d.readText("mount")
	if !ok {
		return ""
	}
	disk.Mount = strings.TrimSuffix(text, "/")
	if why := cmp.Or(whyBadFolder(disk.Mount, g.User), whyMountClashes(disk, g.DataDisks), whyCloudInitClashes(disk, userData)); why != "" {
		d.addFault("mount", "%s: %s", showValue(text), why)
		return ""
	}
	return disk.Mount
}

// whyBadFolder returns why no data disk can be mounted at a folder, or "".
func whyBadFolder(folder, user string) string {
	switch {
	case folder == "", systemFolders.MatchString(folder), folder == "/home/"+user:
		return cloudinit.SystemFolderReason
	case !diskslot.MountPath.MatchString(folder):
		return "use an absolute path with only letters, digits, - and _ (e.g. /srv/data)"
	case k3sFolders.MatchString(folder) && folder != k3s.StorageDir:
		return "a data disk here could be erased with k3s, or carry old k3s state into a recreated VM; mount " + k3s.StorageDir + " to keep the volumes of pods"
	}
	return cloudinit.WhyNotMountable(folder)
}

// whyMountClashes returns why a disk's folder does not go with its options or with the other disks, or "".
func whyMountClashes(disk DataDisk, others []DataDisk) string {
	for _, name := range renamingOptions {
		if disk.Options[name] != "" {
			return fmt.Sprintf("with the option %s, the guest cannot find the disk by its slot; remove the option", name)
		}
	}
	if i := slices.IndexFunc(others, func(o DataDisk) bool { return o.Mount != "" && diskslot.Overlap(o.Mount, disk.Mount) }); i >= 0 {
		return fmt.Sprintf("another disk is mounted at %s, and mount points must not overlap", others[i].Mount)
	}
	return ""
}

// whyCloudInitClashes returns why a disk's folder does not go with the guest's cloudInit, or "".
func whyCloudInitClashes(disk DataDisk, userData *cloudinit.Config) string {
	if userData == nil {
		return ""
	}
	for device, folder := range userData.Mounts() {
		if device == diskslot.Device(disk.Slot) || strings.HasPrefix(folder+"/", disk.Mount+"/") {
			return fmt.Sprintf("cloudInit mounts %s too: remove its entries in mounts and fs_setup", folder)
		}
	}
	for _, file := range userData.Files() {
		if diskslot.Overlap(file, disk.Mount) {
			return fmt.Sprintf("cloudInit writes %s, and would overwrite it on the disk at each recreation: choose another folder for the file", file)
		}
	}
	return ""
}

// MayMountAt reports whether the key mount accepts a folder, in a guest with that user.
func MayMountAt(folder, user string) bool { return whyBadFolder(folder, user) == "" }

// Mounts returns the folders of the guest's data disks, by slot; nil if there are none.
func (g *Guest) Mounts() (all map[string]string) {
	for _, d := range g.DataDisks {
		if d.Mount != "" && all == nil {
			all = map[string]string{}
		}
		if d.Mount != "" {
			all[d.Slot] = d.Mount
		}
	}
	return all
}
