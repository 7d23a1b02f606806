package system

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/lab/guest/shell"
	"github.com/homeiac/homelab/lab/guest/tree"
)

// DataDisk is a disk that the machine has beside its boot disk.
type DataDisk struct {
	ID     string // scsi1
	Volume string // its file
	Dir    string // beside its volume: its file system, if it has one

	isPartition bool // it stands for the first partition of another machine's system disk
}

// hasPartition reports whether it is the system disk of another machine.
func (d DataDisk) hasPartition() bool {
	_, ok := tree.RootOf(d.Dir)
	return ok
}

// fileSystem returns the type and the label of the disk's file system, "" for none.
func (d DataDisk) fileSystem() (kind, label string) {
	if d.isPartition {
		return "ext4", ""
	}
	b, err := os.ReadFile(filepath.Join(d.Dir, "type"))
	if err != nil {
		return "", ""
	}
	kind, label, _ = strings.Cut(strings.TrimSpace(string(b)), " ")
	return kind, label
}

func (d DataDisk) filesDir() string { return filepath.Join(d.Dir, "files") }

// files returns where the lab keeps the disk's file system.
func (d DataDisk) files() tree.FileSystem {
	if root, ok := tree.RootOf(d.Dir); ok && d.isPartition {
		return root
	}
	return tree.FileSystem{Dir: d.filesDir(), Sidecar: filepath.Join(d.Dir, "owners.json")}
}

func (d DataDisk) format(kind, label string) error {
	if err := errors.Join(os.RemoveAll(d.filesDir()), os.RemoveAll(d.files().Sidecar)); err != nil {
		return err
	}
	if err := os.MkdirAll(d.filesDir(), 0o755); err != nil {
		return err
	}
	if err := d.growFileSystem(); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(d.Dir, "type"), []byte(kind+" "+label+"\n"), 0o644)
}

// dataDisk finds a disk by one of its device names, or by the label of its file system. name is the kernel's.
func (o *OS) dataDisk(device string) (d DataDisk, name string, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for n, d := range o.disks {
		_, label := d.fileSystem()
		byLabel := label != "" && device == "LABEL="+label
		name, link := deviceOf(n, d)
		link = cmp.Or(link, name)
		if d.ID != "" && (device == link || device == name || byLabel) {
			return d, name, true
		}
		if d.ID != "" && (device == link+"-part1" || device == name+"1") && d.hasPartition() {
			d.isPartition = true
			return d, name + "1", true
		}
	}
	return DataDisk{}, "", false
}

func (o *OS) mountpoint(_ context.Context, c *shell.Call) int {
	if len(c.Argv) != 3 || (c.Argv[1] != "-q" && c.Argv[1] != "-d") {
		return c.Refuse(strings.Join(c.Argv, " "))
	}
	folder, _ := c.FS().RealPath(c.Abs(c.Argv[2])) // "" is no mount point
	if folder != "/" && !o.tree.Mounted(folder) {
		return 32
	}

	if fi, err := c.FS().Stat(folder); err == nil && c.Argv[1] == "-d" {
		c.Printf("%d:%d\n", tree.Major, fi.Minor)
	}
	return 0
}

func (o *OS) mount(_ context.Context, c *shell.Call) int {
	var err error
	switch a := c.Argv[1:]; {
	case len(a) == 1 && path.IsAbs(a[0]):
		err = o.mountFrom(a[0])
	case len(a) == 3 && a[0] == "-r" && a[1] == cdDevice:
		err = o.mountCD(a[2])
	case len(a) == 6 && strings.HasPrefix(a[3], "loop,"):
		err = o.mountSavedDisk(c, a[3], c.Abs(a[5]))
	case len(a) == 6 && a[0] == "-t" && a[2] == "-o", len(a) == 4 && a[0] == "-o":
		folder := c.Abs(a[len(a)-1])
		if err = o.mountDisk(a[len(a)-2], folder); err == nil {
			c.Shell().NoteMount(folder)
		}
	case len(a) == 4 && a[0] == "-t" && a[1] == "tmpfs":
		err = c.Shell().Cover(a[3])
	case len(a) == 4 && a[0] == "--bind" && a[1] == "--make-private":
		err = o.tree.Bind(a[3], a[2])
	default:
		return c.Refuse(strings.Join(c.Argv, " "))
	}
	if err != nil {
		return c.Fail("%v", err)
	}
	return 0
}

func (o *OS) umount(_ context.Context, c *shell.Call) int {
	folders := xslices.Without(c.Argv[1:], func(a string) bool { return a == "--lazy" })
	if len(folders) == 0 {
		return c.Refuse(strings.Join(c.Argv, " "))
	}
	for _, folder := range folders {
		if err := o.tree.Unmount(folder); err != nil {
			return c.Fail("%s: %v.", folder, err)
		}
	}
	return 0
}

// mountAll mounts the data disks that /etc/fstab names.
func (o *OS) mountAll() error { return o.mountFrom("") }

// mountFrom mounts what /etc/fstab has at one path, or at all.
func (o *OS) mountFrom(at string) error {
	table, err := o.FS().ReadFile("/etc/fstab")
	if err != nil {
		return err
	}

	var errs []error
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) < 4 || strings.HasPrefix(f[0], "#") {
			continue
		}
		if wanted := at == "" || f[1] == at; !wanted || f[1] == "/" {
			continue
		}

		err := o.mountDisk(f[0], f[1])
		if d, _, _ := o.dataDisk(f[0]); err == nil && at == "" && strings.Contains(f[3], "x-systemd.growfs") {
			err = d.growFileSystem()
		}
		if !strings.Contains(f[3], "nofail") {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// createFileSystems follows cc_disk_setup for partition any and auto: a disk without a file
// system gets one, and any other disk is left alone.
func (r *ciRun) createFileSystems() error {
	var errs []error
	for _, f := range r.cfg.FileSystems {
		d, _, ok := r.o.dataDisk(f.Device)
		if !ok {
			errs = append(errs, fmt.Errorf("RuntimeError('Device %s did not exist and was not created with a udevadm settle.')", f.Device))
			continue
		}
		if kind, _ := d.fileSystem(); kind == "" {
			errs = append(errs, d.format(f.Type, f.Label))
		}
	}
	return errors.Join(errs...)
}

// applyMounts follows cc_mounts: lines of /etc/fstab with cloud-init's defaults.
func (r *ciRun) applyMounts() error {
	if len(r.cfg.Mounts) == 0 {
		return nil
	}
	table, err := r.o.FS().ReadFile("/etc/fstab")
	if err != nil {
		return err
	}

	defaults := []string{"", "", "auto", "defaults,nofail,x-systemd.after=cloud-init-network.service,_netdev", "0", "2"}
	for _, m := range r.cfg.Mounts {
		line := append(slices.Clone(m), defaults[min(len(m), len(defaults)):]...)
		line[3] += ",comment=cloudconfig"
		table = append(table, strings.Join(line, "\t")+"\n"...)
	}

	if err := r.o.FS().WriteFile("/etc/fstab", table, 0o644); err != nil {
		return err
	}
	return r.o.mountAll()
}
