//go:build kubernetes

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/guest/system"
)

// dataDisks are the data disks of one boot, as loop devices.
type dataDisks struct {
	folder string              // the guest's /dev/disk/by-id
	open   map[string]*os.File // by slot
}

func newDataDisks(folder string, disks []system.DataDisk) (dataDisks, error) {
	all := dataDisks{folder, map[string]*os.File{}}
	err := errors.Join(os.RemoveAll(folder), os.MkdirAll(folder, 0o755))
	for _, d := range disks {
		err = errors.Join(err, all.plug(d))
	}
	return all, err
}

func (all dataDisks) name(slot string) string {
	return all.folder + "/scsi-0QEMU_QEMU_HARDDISK_drive-" + slot
}

// attachScript prints the loop device for a folder and a size. The lab moves that folder with its volume.
const attachScript = `mkdir -p "$1"; truncate --size "$2" "$1/blocks"; losetup --find --show "$1/blocks"`

func (all dataDisks) plug(d system.DataDisk) error {
	_, size, err := disk.Info(d.Volume)
	if err != nil {
		return err
	}
	device, err := shell(attachScript, d.Dir, strconv.FormatInt(size, 10))
	if err != nil {
		return err
	}
	return all.show(d.ID, device)
}

const cloudInitSlot = "cidata"

// cloudInitScript prints a loop device with the files of a cloud-init drive. The kernel may lack ISO 9660, so the drive has
// ext4, and the blkid of guest-image.sh hides that.
const cloudInitScript = `cd "$(mktemp -d -p /run)"; mkdir files
printf %s "$1" >files/user-data; printf %s "$2" >files/meta-data; printf %s "$3" >files/network-config
mkfs.ext4 -q -d files blocks 4M >/dev/null; losetup --find --show blocks; rm -r "$PWD"`

func (all dataDisks) insertCloudInit(drive *disk.CloudInit) error {
	device, err := shell(cloudInitScript, drive.UserData, drive.MetaData, drive.NetworkConfig)
	if err != nil {
		return err
	}
	return all.show(cloudInitSlot, device)
}

// show gives the guest a loop device.
func (all dataDisks) show(slot, device string) (err error) {
	all.open[slot], err = os.Open(device)
	if err != nil {
		return err
	}

	// The kernel detaches an open device at its last close, so none is left when this process is killed.
	_, err = shell(`losetup --detach "$1"; cp -a "$1" "$2"`, device, all.name(slot))
	return err
}

func (all dataDisks) unplug(slot string) error {
	return errors.Join(os.Remove(all.name(slot)), all.open[slot].Close())
}

func shell(script string, args ...string) (string, error) {
	cmd := exec.Command("/bin/sh", append([]string{"-euc", script, "sh"}, args...)...)
	cmd.Env = []string{systemPath}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
