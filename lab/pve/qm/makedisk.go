package qm

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

var newDisk = regexp.MustCompile(`^(?:([^/:\s]+):)?(\d+(\.\d+)?)$`)

// eachDrive calls check for every drive that p sets, by name.
func eachDrive(p schema.Params, check func(key string, d drive) error) error {
	for _, key := range slices.Sorted(maps.Keys(p)) {
		if !schema.IsDrive(key) {
			continue
		}
		if err := check(key, parseDrive(key, p[key])); err != nil {
			return err
		}
	}
	return nil
}

// checkAccess refuses volumes that no drive can be: unknown storages, wrong content,
// paths that belong to no storage. It is check_storage_access of PVE::API2::Qemu.
func (r *VMs) checkAccess(p schema.Params) error {
	return eachDrive(p, func(key string, d drive) error {
		id, name := schema.SplitVolume(d.file)
		switch m := newDisk.FindStringSubmatch(d.file); {
		case d.file == "none", d.file == "cloudinit", name == "cloudinit", d.isCDROM() && d.file == "cdrom":
		case m != nil && !d.isCDROM():
			if m[1] == "" && p["storage"] == "" {
				return fail.With(255, "no storage ID specified (and no default storage)")
			}
			id := cmp.Or(m[1], p["storage"])
			if s, err := r.FindStorage(id); err != nil {
				return err
			} else if !s.SupportsContent("images") {
				return fail.BadParam(255, "storage", "storage '%s' does not support vm images", id)
			}
		case d.isHostDisk():
		case id == "" && strings.HasPrefix(d.file, "/"):
			return fail.BadParam(255, key, "unable to associate path '%s' to any storage", d.file)
		default:
			v, err := r.ParseVolume(d.file)
			if err != nil {
				return err
			}
			if v.Content != "images" && v.Content != "iso" {
				return fail.BadParam(255, key, "content type needs to be 'images' or 'iso'")
			}
		}

		src := d.opts["import-from"]
		if id, _ := schema.SplitVolume(src); id == "" {
			return nil
		}
		v, err := r.ParseVolume(src)
		if err == nil && v.Content != "images" && v.Content != "import" {
			return fail.BadParam(255, key, "%s has wrong type '%s' - needs to be 'images' or 'import'", src, v.Content)
		}
		return err
	})
}

// checkDrives refuses drives whose options do not go together: check_drive_param there.
func (r *VMs) checkDrives(p schema.Params) error {
	return eachDrive(p, func(key string, d drive) error {
		m := newDisk.FindStringSubmatch(d.file)
		if d.opts["import-from"] != "" {
			sizeText := d.file[strings.LastIndex(d.file, ":")+1:]
			if size, _ := strconv.ParseFloat(strings.TrimSpace(sizeText), 64); m == nil || size != 0 {
				return fail.BadParam(255, key, "'import-from' requires special syntax - use <storage ID>:0,import-from=<source>")
			}

			required := map[string][]string{"efidisk0": {"efitype", "pre-enrolled-keys"}, "tpmstate0": {"version"}}
			for _, need := range required[key] {
				if d.opts[need] == "" {
					return fail.BadParam(255, key, "need to specify '%s' when using 'import-from'", need)
				}
			}
		}

		_, name := schema.SplitVolume(d.file)
		if m != nil || name == "" || name == "cloudinit" {
			return nil
		}
		v, err := r.ParseVolume(d.file)
		if err == nil && v.Content == "iso" && !d.isCDROM() {
			return fail.BadParam(255, key, "explicit 'media=cdrom' is required for iso images")
		}
		return err
	})
}

// cdromAlias makes --cdrom what it is short for.
func cdromAlias(p schema.Params) {
	value, given := p["cdrom"]
	if !given {
		return
	}
	if !strings.Contains(value, "media=") {
		value += ",media=cdrom"
	}
	p["ide2"] = value
	delete(p, "cdrom")
}

// createdVolumes are volumes that a command has made so far, to be freed if it fails.
type createdVolumes []string

// freeOrWarn removes volumes. A failure is only a warning.
func (r *VMs) freeOrWarn(volumes ...string) {
	for _, v := range volumes {
		if err := r.FreeVolume(v); err != nil {
			r.Warnf("%v\n", err)
		}
	}
}

// createDisks makes or attaches every drive that p asks for and returns the
// values for the configuration. cur is the VM's present configuration.
func (r *VMs) createDisks(vmid string, cur section, p schema.Params) (values section, m createdVolumes, cloudInit bool, err error) {
	values = section{}
	for _, key := range schema.DriveNames {
		value, ok := p[key]
		if !ok {
			continue
		}

		d := parseDrive(key, value)
		_, name := schema.SplitVolume(d.file)
		switch {
		case d.file == "none" || d.file == "cdrom":
		case name == "cloudinit":
			cloudInit = true
			err = r.makeCloudInit(vmid, cur, &d, &m)
		case d.opts["import-from"] != "":
			err = r.importFrom(vmid, &d, &m)
		case newDisk.MatchString(d.file):
			err = r.allocDisk(vmid, &d, &m)
		default:
			err = r.attachVolume(&d)
		}
		if err != nil {
			return nil, m, false, err
		}
		values[key] = d.String()
	}
	return values, m, cloudInit, nil
}

func (r *VMs) makeCloudInit(vmid string, cur section, d *drive, m *createdVolumes) error {
	for _, other := range cur.drives() {
		if other.cloudInit() && other.key != d.key {
			return fail.With(255, "%s - cloud-init drive is already attached at '%s'", d.key, other.key)
		}
	}

	id, _ := schema.SplitVolume(d.file)
	s, err := r.UsableStorage(id)
	if err != nil {
		return err
	}
	name := "vm-" + vmid + "-cloudinit"
	format := "raw"
	if s.IsFileBased() {
		format = d.opts["format"]
		if format == "" && s.Type == "btrfs" {
			format = "raw"
		} else if format == "" {
			format = "qcow2"
		}
		name += "." + format
	}

	v, err := r.AllocVolume(id, vmid, format, name, disk.CloudInitSize)
	if err != nil {
		if fail.Code(err) == 2 { // a full storage
			return fail.With(1, "%v", err)
		}
		return fail.With(255, "%v", err)
	}
	*m = append(*m, v.ID)

	d.file = v.ID
	d.opts["media"] = "cdrom"
	delete(d.opts, "format")
	r.Printf("%s: successfully created disk '%s'\n", d.key, d)
	return nil
}

func (r *VMs) allocDisk(vmid string, d *drive, m *createdVolumes) error {
	g := newDisk.FindStringSubmatch(d.file)
	gib, err := strconv.ParseFloat(g[2], 64)
	if err != nil {
		return fail.With(255, "unable to parse size '%s'", g[2])
	}
	kib := int64(gib * (1 << 20))
	if float64(kib) < gib*(1<<20) {
		kib++
	}
	size := kib << 10
	if d.key == "efidisk0" || d.key == "tpmstate0" {
		s, err := r.FindStorage(g[1])
		if err != nil {
			return err
		}
		size = stateSize(d, s)
	}

	v, err := r.AllocVolume(g[1], vmid, d.opts["format"], "", size)
	if err != nil {
		return err
	}
	*m = append(*m, v.ID)

	d.file = v.ID
	d.opts["size"] = schema.FormatSize(size)
	delete(d.opts, "format")
	r.Printf("%s: successfully created disk '%s'\n", d.key, d)
	return nil
}

// stateSize returns the fixed size of an EFI or TPM disk, which ignores what was
// asked for; block storages round it up.
func stateSize(d *drive, s *storage.Storage) int64 {
	size := int64(128 << 10)
	switch {
	case d.key == "tpmstate0":
		size = 4 << 20
	case d.opts["efitype"] == "4m":
		size = 528 << 10
	}
	switch s.Type {
	case "zfspool", "zfs":
		return storage.RoundUp(size, 1<<20)
	case "lvmthin", "lvm":
		return storage.RoundUp(size, 4<<20)
	}
	return size
}

// importFrom fills a new disk from a file on the host or from a volume.
func (r *VMs) importFrom(vmid string, d *drive, m *createdVolumes) error {
	store, _, _ := strings.Cut(d.file, ":")
	src, format := d.opts["import-from"], d.opts["format"]
	path := src
	fromVolume := false
	if !strings.HasPrefix(src, "/") {
		v, err := r.ExistingVolume(src)
		if err != nil {
			return err
		}
		path = v.Path()
		fromVolume = true
		r.Printf("create full clone of drive (%s)\n", src)
		if s, err := r.FindStorage(store); err == nil && format == "" && s.IsFileBased() && v.Store.IsFileBased() {
			format = v.Format
		}
	} else if st, err := os.Stat(r.Path(path)); err != nil || !st.Mode().IsRegular() {
		return fail.With(255, "can't find file '%s'", src)
	}

	srcFormat, size, err := disk.Info(r.Path(path))
	if err != nil {
		return err
	}
	if format != "raw" && format != "qcow2" {
		format = ""
	}
	v, err := r.AllocVolume(store, vmid, format, "", size)
	if err != nil {
		return err
	}
	*m = append(*m, v.ID)

	if fromVolume {
		r.Printf("allocated target volume '%s'\n", v.ID)
	}
	if err := r.CopyInto(v, path, srcFormat); err != nil {
		return err
	}
	if fromVolume {
		if err := disk.CopyTree(r.Path(path), r.Path(v.Path())); err != nil {
			return err
		}
	}

	d.file = v.ID
	d.opts["size"] = schema.FormatSize(storage.RoundUp(size, 512))
	delete(d.opts, "import-from")
	delete(d.opts, "format")
	r.Printf("%s: successfully created disk '%s'\n", d.key, d)
	return nil
}

// attachVolume takes a volume that exists; the size written is the real one.
func (r *VMs) attachVolume(d *drive) error {
	file, err := r.existingFile(*d)
	if err != nil {
		return fail.With(255, "%v", err)
	}
	_, size, err := disk.Info(r.Path(file))
	if err != nil {
		return err
	}
	if !d.cloudInit() {
		d.opts["size"] = schema.FormatSize(size)
	}
	return nil
}

// bootDefault returns the boot order of a VM that names none: its first disk, its
// first CD-ROM, its first NIC.
func bootDefault(s section) string {
	var order []string
	for _, cdrom := range []bool{false, true} {
		for _, d := range s.drives() {
			if d.isCDROM() == cdrom && d.key != "efidisk0" && d.key != "tpmstate0" {
				order = append(order, d.key)
				break
			}
		}
	}

	for i := range 32 {
		if key := fmt.Sprintf("net%d", i); s[key] != "" {
			order = append(order, key)
			break
		}
	}

	if len(order) == 0 {
		return ""
	}
	return "order=" + strings.Join(order, ";")
}
