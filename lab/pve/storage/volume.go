package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// VolumeSize returns a volume's virtual size, 0 when it cannot be read.
func (r *Storages) VolumeSize(v *Volume) int64 {
	_, size, err := disk.Info(r.volumeFile(v))
	if err != nil {
		return 0
	}
	return size
}

// allocatedBytes returns what a file really takes, in bytes.
func allocatedBytes(info fs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * 512
	}
	return info.Size()
}

// defaultFormat returns what a storage makes when no format is asked for.
func (s *Storage) defaultFormat() string { return "raw" }

// AllocVolume makes an empty volume. With name "" it takes the first free
// vm-VMID-disk-N. What it prints is qemu-img's own line.
func (r *Storages) AllocVolume(storeID, vmid, format, name string, size int64) (*Volume, error) {
	s, err := r.UsableStorage(storeID)
	if err != nil {
		return nil, err
	}
	var v *Volume
	err = r.WithStorageLock(storeID, func() error {
		v, err = r.allocLocked(s, vmid, format, name, size)
		return err
	})
	return v, err
}

func (r *Storages) allocLocked(s *Storage, vmid, format, name string, size int64) (*Volume, error) {
	if format == "" {
		format = s.defaultFormat()
	}
	if !slices.Contains(strings.Fields(s.Kind().formats), format) {
		return nil, fail.With(255, "unsupported format '%s'", format)
	}
	if s.Type == "lvm" && !r.hasDevices(s) {
		return nil, fail.With(255, "no such volume group '%s'", s.get("vgname"))
	}
	if format != "raw" && format != "qcow2" {
		return nil, fail.NotSimulated("making volumes of format %s", format)
	}

	if name == "" {
		name = r.UnusedVolumeName(s, vmid, "disk")
		if s.IsFileBased() {
			name += "." + format
		}
	}
	full := name
	if s.IsFileBased() {
		full = vmid + "/" + name
	}
	v, err := s.Parse(full)
	if err != nil {
		return nil, err
	}

	if err := os.MkdirAll(r.Path(filepath.Dir(v.Path())), 0o750); err != nil {
		return nil, err
	}
	if _, err := os.Lstat(r.volumeFile(v)); err == nil {
		switch s.Kind().NameInErrors {
		case "directory":
			return nil, fail.With(25, "disk image '%s' already exists", v.Path())
		case "zfs":
			return nil, fail.With(255, "zfs error: cannot create '%s/%s': dataset already exists", s.get("pool"), v.Name)
		}
		return nil, fail.With(5, "  Logical Volume \"%s\" already exists in volume group \"%s\"\nlvcreate '%s/%s' error:   Logical Volume \"%s\" already exists in volume group \"%s\"",
			v.Name, s.get("vgname"), s.get("vgname"), v.Name, v.Name, s.get("vgname"))
	}

	size = RoundUp(size, 512)
	if s.isLVM() && size%extent != 0 {
		size = RoundUp(size, extent)
		r.Printf("  Rounding up size to full physical extent %s\n", lvmSize(size))
	}
	if err := r.checkRoom(v, size); err != nil {
		return nil, err
	}

	r.AnnounceVolume(s, v, size, "")
	if format == "qcow2" && r.usage(s).Free() == 0 {
		return nil, fail.With(2, "unable to create image: qemu-img: %s: Could not write qcow2 header: No space left on device", v.Path())
	}
	if err := disk.Create(r.Path(v.Path()), format, size, ""); err != nil {
		return nil, err
	}
	return v, r.leaveOldBytes(v)
}

// checkRoom fails as the storage does if it cannot take a new volume.
func (r *Storages) checkRoom(v *Volume, size int64) error {
	s := v.Store
	free := r.usage(v.Store).Free()
	tooLarge := s.isThick() && s.reservedBytes(size) > free
	switch {
	case s.Type == "lvm" && tooLarge:
		return fail.With(5, "lvcreate '%s' error:   Volume group %q has insufficient free space (%d extents): %d required.", v.logicalVolumeName(), s.get("vgname"), free/extent, size/extent)
	case s.Type == "zfspool" && (tooLarge || free == 0):
		return fail.With(1, "zfs error: cannot create '%s': out of space", v.dataset())
	}
	return r.CheckPool(v)
}

// Grow gives a volume at least the wanted size.
func (r *Storages) Grow(v *Volume, want int64) error {
	s := v.Store
	reserved := s.isThick() && disk.Backing(r.volumeFile(v)) == ""
	tooLarge := reserved && s.reservedBytes(want)-s.reservedBytes(r.VolumeSize(v)) > r.usage(s).Free()
	switch {
	case tooLarge && s.isLVM():
		return fail.With(5, "error resizing volume '%s':   Insufficient free space", v.Path())
	case tooLarge:
		return fail.With(255, "zfs error: cannot set property for '%s': size is greater than available space", v.dataset())
	case s.isLVM():
		want = r.extendLV(v, want)
	}
	return disk.Resize(r.volumeFile(v), want)
}

// AnnounceVolume prints what the storage's own program says when it makes a volume.
func (r *Storages) AnnounceVolume(s *Storage, v *Volume, size int64, backing string) {
	switch {
	case s.Kind().NameInErrors == "lvm":
		r.AnnounceLV(s, v.Name, size)
		if s.Type == "lvmthin" {
			r.Printf("  Logical volume %s changed.\n", v.logicalVolumeName())
		}
	case !s.IsFileBased():
	case v.Format == "raw":
		r.Printf("Formatting '%s', fmt=raw size=%d preallocation=off\n", v.Path(), size)
	case backing != "":
		format := strings.TrimPrefix(filepath.Ext(backing), ".")
		r.Printf("Formatting '%s', fmt=qcow2 cluster_size=131072 extended_l2=on preallocation=%s compression_type=zlib size=%d backing_file=%s backing_fmt=%s lazy_refcounts=off refcount_bits=16\n",
			v.Path(), map[bool]string{true: "metadata", false: "off"}[format == "qcow2"], size, backing, format)
	default:
		r.Printf("Formatting '%s', fmt=qcow2 cluster_size=65536 extended_l2=off preallocation=metadata compression_type=zlib size=%d lazy_refcounts=off refcount_bits=16\n",
			v.Path(), size)
	}
}

// UnusedVolumeName returns the first vm-VMID-KIND-N that no volume of the storage has.
func (r *Storages) UnusedVolumeName(s *Storage, vmid, kind string) string {
	taken := map[string]bool{}
	list, _ := r.GuestVolumes(s, vmid)
	for _, v := range list {
		name := strings.TrimSuffix(v.Name, filepath.Ext(v.Name))
		if !s.IsFileBased() {
			name = v.Name
		}
		taken[strings.TrimPrefix(strings.TrimPrefix(name, "vm-"), "base-")] = true
	}
	for i := 0; ; i++ {
		if name := fmt.Sprintf("%s-%s-%d", vmid, kind, i); !taken[name] {
			return "vm-" + name
		}
	}
}

// RoundUp returns the next multiple of a number.
func RoundUp(n, to int64) int64 { return (n + to - 1) / to * to }

// FreeVolume removes a volume. One that is not there is only a message.
func (r *Storages) FreeVolume(volid string) error {
	v, err := r.ParseVolume(volid)
	if err != nil {
		return err
	}
	if _, err := r.UsableStorage(v.Store.ID); err != nil {
		return err
	}
	return r.WithStorageLock(v.Store.ID, func() error { return r.freeLocked(v) })
}

func (r *Storages) freeLocked(v *Volume) error {
	if v.Content == "backup" {
		return r.freeArchive(v)
	}
	if strings.HasPrefix(v.Name, "base-") {
		if used, err := r.HasClones(v); err != nil {
			return err
		} else if used {
			_, name := schema.SplitVolume(v.ID)
			return fail.With(255, "base volume '%s' is still in use by linked clones", name)
		}
	}
	if held := r.heldSnapshot(v.dataset()); held != "" {
		return fail.With(255, "zfs error: cannot destroy snapshot %s: it's being held. Run 'zfs holds -r %[1]s' to see holders.", held)
	}

	snapshots := disk.NewestInChain(r.Path(v.Path()))
	err := disk.Remove(r.Path(v.Path()))
	if errors.Is(err, fs.ErrNotExist) {
		r.Warnf("%s\n", v.notFoundMessage())
		return nil
	}

	if err == nil && v.Store.Kind().NameInErrors == "lvm" {
		r.Printf("  Logical volume \"%s\" successfully removed.\n", v.Name)
	}
	if err == nil && v.Store.Type == "lvm" {
		err = os.MkdirAll(r.Path(v.Store.baseDir(), usedFolder), 0o755)
	}
	if err == nil && v.Store.UsesVolumeChain() {
		err = disk.ChainRemove(r.Path(v.Path()), snapshots)
	}
	if v.Content == "images" && v.Store.IsFileBased() {
		_ = os.Remove(filepath.Dir(r.Path(v.Path()))) // only when it is empty
	}
	return err
}

// notFoundMessage returns the storage's message for a volume that is not there.
func (v *Volume) notFoundMessage() string {
	switch v.Store.Kind().NameInErrors {
	case "zfs":
		return fmt.Sprintf("cannot open '%s/%s': dataset does not exist", v.Store.get("pool"), v.Name)
	case "lvm":
		return fmt.Sprintf("  Failed to find logical volume \"%s/%s\"", v.Store.get("vgname"), v.Name)
	}
	return fmt.Sprintf("disk image '%s' does not exist", v.Path())
}

// HasClones reports whether a base volume has linked clones.
func (r *Storages) HasClones(base *Volume) (bool, error) {
	list, err := r.GuestVolumes(base.Store, "")
	if err != nil {
		return false, err
	}
	want := base.Name
	if base.Store.IsFileBased() {
		want = base.VMID + "/" + base.Name
	}
	return slices.ContainsFunc(list, func(v *Volume) bool { return v.base == want }), nil
}

// CopyInto fills the volume v from the image at host path src, printing
// qemu-img's progress. A failure frees nothing.
func (r *Storages) CopyInto(v *Volume, src, srcFormat string) error {
	return r.CopyFile(v, r.Path(src), src, srcFormat)
}

// CopyFile is like CopyInto, but reads from file. Messages name it src.
func (r *Storages) CopyFile(v *Volume, file, src, srcFormat string) error {
	_, size, err := disk.Info(file)
	if err != nil {
		return err
	}

	free := r.usage(v.Store).Free()
	p := progress{r: r, total: size}
	p.print(0)
	err = disk.Fill(r.Context(), r.Path(v.Path()), file, free, p.print)

	var full *disk.NoSpaceError
	convert := fmt.Sprintf("copy failed: command '/usr/bin/qemu-img convert -p -n -f %s -O %s %s zeroinit:%s' failed: ",
		srcFormat, v.Format, src, v.Path())
	switch {
	case errors.As(err, &full):
		p.finish()
		return fail.With(255, "qemu-img: error while writing at byte %d: No space left on device\n%sexit code 1", full.At, convert)
	case errors.Is(err, node.ErrInterrupted) || errors.Is(err, context.Canceled):
		return fail.With(25, "%sinterrupted by signal Interrupted system call", convert)
	case err != nil:
		return fail.With(255, "%s%v", convert, err)
	}
	p.finish()
	return nil
}

// progress prints lines as qemu-img -p does, through Proxmox.
type progress struct {
	r     *Storages
	total int64
	last  int64 // bytes at the last line
	begun bool
}

func (p *progress) print(done int64) {
	done = min(done, p.total)
	if p.begun && done-p.last < max(p.total/100, 2<<20) {
		return
	}
	p.begun = true
	p.last = done
	percent := 100.0
	if p.total > 0 {
		percent = math.Floor(float64(done)/float64(p.total)*10000) / 100
	}
	p.r.Printf("transferred %s of %s (%.2f%%)\n", HumanSize(done), HumanSize(p.total), percent)
}

// finish prints 100 % twice, as was seen.
func (p *progress) finish() {
	for range 2 {
		p.r.Printf("transferred %s of %s (100.00%%)\n", HumanSize(p.total), HumanSize(p.total))
	}
}

// HumanSize formats bytes as Proxmox's progress lines do.
func HumanSize(n int64) string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
	f := float64(n)
	i := 0
	for f >= 1024 && i < len(units)-1 {
		f = f / 1024
		i++
	}
	return strconv.FormatFloat(f, 'f', 1, 64) + " " + units[i]
}
