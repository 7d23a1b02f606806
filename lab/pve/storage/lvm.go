package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// extent is the unit in which LVM allocates.
const extent = 4 << 20

// Folders beside the devices of a volume group.
const (
	inactiveFolder = ".inactive" // holds the volumes that have no device
	usedFolder     = ".used"     // exists once extents were given back
)

func (s *Storage) isLVM() bool { return s.Kind().NameInErrors == "lvm" }

func (s *Storage) thinPool() string { return s.get("vgname") + "/" + s.get("thinpool") }

func (v *Volume) logicalVolumeName() string { return v.Store.get("vgname") + "/" + v.Name }

// Tools returns the programs of LVM, ZFS and QEMU that the lab simulates, by name.
func (r *Storages) Tools() map[string]func([]string) error {
	return map[string]func([]string) error{"lvs": r.lvs, "lvchange": r.lvchange, "zfs": r.zfs, "zpool": r.zpool, "smartctl": r.smartctl, "qemu-img": r.qemuImg}
}

// lvchange activates or deactivates one volume.
func (r *Storages) lvchange(args []string) error {
	if len(args) == 0 {
		return fail.NotSimulated("lvchange")
	}

	lv := args[len(args)-1]
	device := r.Path("dev", lv)
	inactive := filepath.Join(filepath.Dir(device), inactiveFolder, filepath.Base(device))
	from := inactive
	to := device
	switch strings.Join(args[:len(args)-1], " ") {
	case "-ay -K":
	case "-an":
		from = device
		to = inactive
	default:
		return fail.NotSimulated("lvchange %s", strings.Join(args, " "))
	}

	if _, err := os.Stat(to); err == nil {
		return nil
	}
	if errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.Rename(from, to)) != nil {
		return fail.With(5, "  Failed to find logical volume %q", lv)
	}
	return nil
}

// lvs knows one list of columns.
func (r *Storages) lvs(args []string) error {
	const known = "--noheadings --separator : --units b --nosuffix --options vg_name,lv_name,lv_attr,pool_lv,data_percent,metadata_percent,lv_metadata_size"
	if strings.Join(args, " ") != known {
		return fail.NotSimulated("lvs %s", strings.Join(args, " "))
	}

	list, err := r.StorageList()
	if err != nil {
		return err
	}
	for _, s := range list {
		if !s.isLVM() || !r.hasDevices(s) {
			continue
		}

		attr := "-wi-%s-----"
		if s.Type == "lvmthin" {
			attr = "Vwi-%s-tz--"
			p := r.poolState(s)
			r.Printf("  %s:%s:twi-aotz%s-::%.2f:%.2f:%d\n", s.get("vgname"), s.get("thinpool"), p.health, p.data, p.metadata, 1<<30)
		}

		volumes, err := r.GuestVolumes(s, "")
		if err != nil {
			return err
		}
		for _, v := range volumes {
			state := "a"
			if r.volumeFile(v) != r.Path(v.Path()) {
				state = "-"
			}
			r.Printf("  %s:%s:%s:%s:::\n", s.get("vgname"), v.Name, fmt.Sprintf(attr, state), s.get("thinpool"))
		}
	}
	return nil
}

type poolState struct {
	data, metadata float64 // percent
	health         string  // its letter in lv_attr
}

func (r *Storages) poolState(s *Storage) poolState {
	u := r.usage(s)
	p := poolState{data: 100 * float64(u.Used) / float64(max(u.Total, 1)), metadata: 1.6, health: "-"}
	switch {
	case slices.Contains(r.Config().Faults.MetadataFull, s.ID):
		p.metadata = 100
		p.health = "M"
	case p.data >= 100:
		p.health = "D"
	}
	return p
}

var thresholdLine = regexp.MustCompile(`(?m)^\s*thin_pool_autoextend_threshold ?= ?(\d+)`)

// CheckPool returns lvcreate's error if the thin pool cannot take a new volume.
func (r *Storages) CheckPool(v *Volume) error {
	s := v.Store
	if s.Type != "lvmthin" {
		return nil
	}

	conf, _ := os.ReadFile(r.Path("etc/lvm/lvm.conf")) // without it there is no threshold
	threshold := thresholdLine.FindSubmatch(conf)
	switch p := r.poolState(s); {
	case p.health == "M":
		r.Warnf("  WARNING: Thin pool %s has read-only metadata.\n", s.thinPool())
		r.Warnf("  WARNING: Remaining free space in metadata of thin pool %s is too low (100.00%% >= 75.00%%). Resize is recommended.\n", s.thinPool())
	case p.health == "D":
		r.Warnf("  WARNING: Thin pool %s is out of data space.\n", s.thinPool())
	case threshold == nil || p.data <= float64(schema.IntOr(string(threshold[1]), 100)):
		return nil
	}
	return fail.With(5, "lvcreate '%s' error:   Cannot create new thin volume, free space in thin pool %s reached threshold.", v.logicalVolumeName(), s.thinPool())
}

// AnnounceLV prints what lvcreate says of a new volume or snapshot.
func (r *Storages) AnnounceLV(s *Storage, name string, size int64) {
	volumes, _ := r.GuestVolumes(s, "") // a pool that cannot be listed gives no warning
	for _, v := range volumes {
		size += r.VolumeSize(v)
	}
	if total := r.usage(s).Total; s.Type == "lvmthin" && size > total {
		r.Printf("  WARNING: You have not turned on protection against thin pools running out of space.\n")
		r.Printf("  WARNING: Set activation/thin_pool_autoextend_threshold below 100 to trigger automatic extension of thin pools before they get full.\n")
		defer r.Warnf("  WARNING: Sum of all thin volume sizes (%s) exceeds the size of thin pool %s and the size of whole volume group (%s).\n", lvmSize(size), s.thinPool(), lvmSize(total))
	}
	r.Printf("  Logical volume \"%s\" created.\n", name)
}

// AnnounceRename prints what the storage's own programs say of a renamed volume.
func (r *Storages) AnnounceRename(from, to *Volume) {
	if to.Store.isLVM() {
		r.Printf("  Renamed %q to %q in volume group %q\n  Logical volume %s changed.\n", from.Name, to.Name, to.Store.get("vgname"), to.logicalVolumeName())
	}
}

func lvmSize(n int64) string {
	if n >= 1<<30 {
		return fmt.Sprintf("%.2f GiB", float64(n)/(1<<30))
	}
	return fmt.Sprintf("%.2f MiB", float64(n)/(1<<20))
}

// extendLV prints what lvextend says, and returns the size that the volume gets.
func (r *Storages) extendLV(v *Volume, want int64) int64 {
	was := r.VolumeSize(v)
	size := RoundUp(want, extent)
	if size != want {
		r.Printf("  Rounding size to boundary between physical extents: %s.\n", lvmSize(size))
	}
	r.Printf("  Size of logical volume %s changed from %s (%d extents) to %s (%d extents).\n", v.logicalVolumeName(), lvmSize(was), was/extent, lvmSize(size), size/extent)
	r.Printf("  Logical volume %s successfully resized.\n", v.logicalVolumeName())
	return size
}

// leaveOldBytes gives a new thick volume what earlier ones left in its extents.
func (r *Storages) leaveOldBytes(v *Volume) error {
	if _, err := os.Stat(r.Path(v.Store.baseDir(), usedFolder)); v.Store.Type != "lvm" || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	f, err := os.OpenFile(r.Path(v.Path()), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte("bytes of an earlier volume"), 512<<10)
	return errors.Join(err, f.Close())
}

// Deactivate takes the devices of all LVM volumes away, as a boot does.
func (r *Storages) Deactivate() error {
	for _, c := range r.Config().Storages {
		if c.VG == "" {
			continue
		}
		inactive := r.Path("dev", c.VG, inactiveFolder)
		entries, _ := os.ReadDir(filepath.Dir(inactive)) // missing while the group is empty or away
		for _, e := range slices.DeleteFunc(entries, fs.DirEntry.IsDir) {
			if err := errors.Join(os.MkdirAll(inactive, 0o755), os.Rename(r.Path("dev", c.VG, e.Name()), filepath.Join(inactive, e.Name()))); err != nil {
				return err
			}
		}
	}
	return nil
}

// activateLV gives a volume its device. In the lab, a clone needs that of its origin too.
func (r *Storages) activateLV(s *Storage, name string) {
	device := r.Path(s.baseDir(), name)
	if s.isLVM() && name != "" && os.Rename(r.Path(s.baseDir(), inactiveFolder, name), device) == nil {
		r.activateLV(s, disk.Backing(device))
	}
}

// volumeFile returns where a volume's bytes are, with or without a device.
func (r *Storages) volumeFile(v *Volume) string {
	inactive := r.Path(v.Store.baseDir(), inactiveFolder, v.Name)
	if _, err := os.Stat(inactive); err == nil {
		return inactive
	}
	return r.Path(v.Path())
}
