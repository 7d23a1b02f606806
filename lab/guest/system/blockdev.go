package system

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/guest/shell"
)

// byID begins udev's name of a disk; its slot follows.
const byID = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-"

// deviceName returns the kernel's name of the data disk that it found as the nth, from 0. sda is the boot disk.
func deviceName(n int) string {
	n++
	if n >= 26 {
		return fmt.Sprintf("/dev/sd%c%c", 'a'+n/26-1, 'a'+n%26)
	}
	return fmt.Sprintf("/dev/sd%c", 'a'+n)
}

// deviceOf returns the kernel's name of the nth data disk, and the name that udev adds. A VirtIO disk without a serial number gets none.
func deviceOf(n int, d DataDisk) (name, link string) {
	switch {
	case strings.HasPrefix(d.ID, "virtio"):
		return fmt.Sprintf("/dev/vd%c", 'a'+n), ""
	case strings.HasPrefix(d.ID, "scsi"):
		return deviceName(n), byID + d.ID
	}
	return deviceName(n), fmt.Sprintf("/dev/disk/by-id/ata-QEMU_HARDDISK_QM%05d", 2*n+5)
}

// Plug adds a disk to the running machine.
func (o *OS) Plug(d DataDisk) {
	o.changeDisks(func() { o.disks = append(o.disks, d) })
}

// Unplug takes a disk out of the running machine. The others keep their names.
func (o *OS) Unplug(id string) {
	o.changeDisks(func() {
		if i := slices.IndexFunc(o.disks, func(d DataDisk) bool { return d.ID == id }); i >= 0 {
			o.disks[i] = DataDisk{}
		}
	})
}

// changeDisks makes a change, and then does udev's work. A device is an empty file, which only the tools here can read.
func (o *OS) changeDisks(change func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change()
	v := o.FS()
	err := errors.Join(v.RemoveAll("/dev/disk"), v.MkdirAll(path.Dir(byID), 0o755), v.Put("/dev/sda", nil, 0o660), v.Symlink("/dev/sda", byID+"scsi0"),
		v.Put("/dev/sda1", nil, 0o660), v.Symlink("/dev/sda1", byID+"scsi0-part1"))
	err = errors.Join(err, v.Put("/dev/fuse", nil, 0o666))
	for n, d := range o.disks {
		if d.ID == "" {
			continue
		}
		name, link := deviceOf(n, d)
		add := func(number, suffix string) {
			err = errors.Join(err, v.Put(name+number, nil, 0o660))
			if link != "" {
				err = errors.Join(err, v.Symlink(name+number, link+suffix))
			}
		}
		add("", "")
		if d.hasPartition() {
			add("1", "-part1")
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "guest: udev:", err)
	}
}

// onDisk returns a tool whose last argument is a data disk, and whose other arguments are fixed.
func (o *OS) onDisk(options string, missing int, do func(*shell.Call, DataDisk) error) shell.Tool {
	return func(_ context.Context, c *shell.Call) int {
		last := len(c.Argv) - 1
		if last < 1 || strings.Join(c.Argv[1:last], " ") != options {
			return c.Refuse(strings.Join(c.Argv, " "))
		}
		d, _, ok := o.dataDisk(c.Argv[last])
		if !ok {
			c.Fail("%s: No such file or directory", c.Argv[last])
			return missing
		}

		switch err := do(c, d); {
		case errors.Is(err, errNoSignature):
			return 2
		case err != nil:
			return c.Fail("%v", err)
		}
		return 0
	}
}

var errNoSignature = errors.New("no signature")

// diskTools returns the programs that work on data disks.
func (o *OS) diskTools() map[string]shell.Tool {
	copyFile := o.Shell.Tool("dd")
	succeed := o.Shell.Tool("true")

	return map[string]shell.Tool{
		"mountpoint": o.mountpoint, "mount": o.mount, "umount": o.umount, "findmnt": o.findmnt, "unshare": shell.Unshare,
		"lsblk": o.onDisk("-rnpo NAME,FSTYPE", 32, func(c *shell.Call, _ DataDisk) error {
			_, device, _ := o.dataDisk(c.Argv[len(c.Argv)-1])
			c.Printf("%s \n", device)
			return nil
		}),
		"blkid": o.findCDOr(o.blkid), "udevadm": udevadm, "python3": o.python3, "partx": partx,
		"blockdev": o.onDisk("--getsize64", 1, func(c *shell.Call, d DataDisk) error {
			_, size, err := disk.Info(d.Volume)
			c.Printf("%d\n", size)
			return err
		}),
		// Without a terminal, it does not ask before it erases a file system.
		"mkfs.ext4": o.onDisk("-q", 1, func(_ *shell.Call, d DataDisk) error { return d.format("ext4", "") }),
		"resize2fs": o.resize2fs, "growpart": succeed,
		"dumpe2fs": o.onDisk("-h", 1, func(c *shell.Call, d DataDisk) error {
			c.Printf("Block count:              %d\nReserved block count:     0\nBlock size:               4096\n", d.fileSystemSize()/4096)
			return nil
		}),
		"dd": func(ctx context.Context, c *shell.Call) int {
			operands := map[string]string{}
			for _, a := range c.Argv[1:] {
				key, value, _ := strings.Cut(a, "=")
				operands[key] = value
			}
			d, _, ok := o.dataDisk(operands["if"])
			if !ok || operands["of"] != "" {
				return copyFile(ctx, c)
			}

			number := func(key string) int64 { n, _ := strconv.ParseInt(operands[key], 10, 64); return n }
			if err := d.read(c.Stdout, number("skip")*number("bs"), number("count")*number("bs")); err != nil {
				return c.Fail("%v", err)
			}
			return 0
		},
	}
}

// blkid probes a disk, and prints its type alone or as variables.
func (o *OS) blkid(ctx context.Context, c *shell.Call) int {
	if slices.Index(c.Argv, "-O") == 2 {
		return probeSavedDisk(c)
	}
	options := "-p -s TYPE -s PTTYPE -o export"
	onlyValue := slices.Contains(c.Argv, "value")
	if onlyValue {
		options = "-p -o value -s TYPE"
	}

	return o.onDisk(options, 2, func(c *shell.Call, d DataDisk) error {
		switch kind, _ := d.fileSystem(); {
		case kind == "":
			return errNoSignature
		case onlyValue:
			c.Printf("%s\n", kind)
		default:
			c.Printf("DEVNAME=%s\nTYPE=%s\n", c.Argv[len(c.Argv)-1], kind)
		}
		return nil
	})(ctx, c)
}

// udevadm implements "udevadm settle". A disk has all its names as soon as it is plugged in.
func udevadm(_ context.Context, c *shell.Call) int {
	if len(c.Argv) < 2 || c.Argv[1] != "settle" {
		return c.Refuse(strings.Join(c.Argv, " "))
	}
	return 0
}

// minorOf returns the minor number of a disk or its partition.
func (o *OS) minorOf(d DataDisk) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	minor := 16 * (1 + slices.IndexFunc(o.disks, func(other DataDisk) bool { return other.ID == d.ID }))
	if d.isPartition {
		minor++
	}
	return minor
}

// read copies bytes of the disk. The lab's qcow2 volumes have no data beside their header.
func (d DataDisk) read(to io.Writer, offset, length int64) error {
	format, size, err := disk.Info(d.Volume)
	if err != nil {
		return err
	}
	length = max(0, min(length, size-offset))
	if format != "raw" {
		_, err = to.Write(make([]byte, length))
		return err
	}

	f, err := os.Open(d.Volume)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(to, io.NewSectionReader(f, offset, length))
	return err
}

// mountedDisk is a data disk that is mounted.
type mountedDisk struct {
	device, kind string
	minor        int
}

// mountDisk mounts a data disk at a folder.
func (o *OS) mountDisk(device, folder string) error {
	d, name, ok := o.dataDisk(device)
	kind, _ := d.fileSystem()
	switch {
	case !ok:
		return fmt.Errorf("%s: special device %s: %w", folder, device, fs.ErrNotExist)
	case !slices.Contains([]string{"ext2", "ext3", "ext4", "xfs", "btrfs"}, kind):
		return fmt.Errorf("%s: wrong fs type, bad option, bad superblock on %s", folder, name)
	}

	files := d.files()
	files.Minor = o.minorOf(d)
	if err := o.tree.Mount(folder, files); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mounted[path.Clean(folder)] = mountedDisk{name, kind, files.Minor}
	return nil
}

func (o *OS) findmnt(_ context.Context, c *shell.Call) int {
	line, known := map[string]string{
		"-rnvo SOURCE,TARGET,FSTYPE": "%[1]s %[2]s %[3]s\n", "-rno TARGET": "%[2]s\n",
		"-rno MAJ:MIN,FSROOT,TARGET": "8:%[4]d / %[2]s\n",
	}[strings.Join(c.Argv[1:], " ")]
	if !known {
		return c.Refuse(strings.Join(c.Argv, " "))
	}

	o.mu.Lock()
	mounted := maps.Clone(o.mounted)
	o.mu.Unlock()

	c.Printf(line, "/dev/sda1", "/", "ext4", 1)
	for _, folder := range slices.Sorted(maps.Keys(mounted)) {
		if o.tree.Mounted(folder) {
			c.Printf(line, mounted[folder].device, folder, mounted[folder].kind, mounted[folder].minor)
		}
	}
	return 0
}
