package qm

import (
	"os"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
)

// isHostDisk reports whether the drive is a whole disk of the host. In the lab, that is a raw file below the host's /dev.
func (d drive) isHostDisk() bool { return strings.HasPrefix(d.file, "/dev/") }

// existingFile returns the path on the host of a drive's volume or device.
func (r *VMs) existingFile(d drive) (string, error) {
	if d.isHostDisk() {
		if _, err := os.Stat(r.Path(d.file)); err != nil {
			return "", fail.With(2, "volume %s does not exist", d.file)
		}
		return d.file, nil
	}

	v, err := r.ExistingVolume(d.file)
	if err != nil {
		return "", err
	}
	return v.Path(), nil
}

// blockdevOf returns the -blockdev of a drive.
func (r *VMs) blockdevOf(d drive) (string, error) {
	if d.isHostDisk() {
		return blockdevJSON(d, "raw", "host_device", d.file), nil
	}

	v, err := r.ParseVolume(d.file)
	if err != nil {
		return "", err
	}
	driver := "file"
	if !v.Store.IsFileBased() {
		driver = "host_device"
	}
	return blockdevJSON(d, v.Format, driver, v.Path()), nil
}
