package qm

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// resize implements qm disk resize. Whatever goes wrong in its task, the program's
// exit code is 0: CLI/qm.pm does not look at it.
func (r *VMs) resize(p schema.Params) error {
	if err := r.resizeTask(p); err != nil {
		fmt.Fprintln(r.Stderr, err)
	}
	return nil
}

func (r *VMs) resizeTask(p schema.Params) error {
	return r.runLockedTask("resize", p["vmid"], func(t *VMs) error { return t.resizeLocked(p) })
}

func (r *VMs) resizeLocked(p schema.Params) error {
	vmid, key := p["vmid"], p["disk"]
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	if d := p["digest"]; d != "" && d != c.digest {
		return fail.With(255, "checksum mismatch (file change by other user?)")
	}
	if err := c.checkLockUnless(p.On("skiplock")); err != nil {
		return err
	}

	if c.main[key] == "" {
		return fail.With(255, "disk '%s' does not exist", key)
	}
	d := parseDrive(key, c.main[key])
	if d.isCDROM() {
		return fail.With(255, "you can't resize a cdrom")
	}
	v, err := r.ExistingVolume(d.file)
	if err != nil {
		return err
	}

	size := r.VolumeSize(v)
	want, ok := schema.ParseSize(strings.TrimPrefix(p["size"], "+"))
	if !ok {
		return fail.With(255, "internal error")
	}
	if strings.HasPrefix(p["size"], "+") {
		want += size
	}
	want = storage.RoundUp(want, 1024)
	switch {
	case want < size:
		return fail.With(255, "shrinking disks is not supported")
	case want == size:
		return nil
	}

	if err := r.growVolume(vmid, d, v, want); err != nil {
		return err
	}
	d.opts["size"] = schema.FormatSize(want)
	c.main[key] = d.String()
	return r.storeConfig(vmid, c)
}

// growVolume gives the volume its new size; of a running VM QEMU does it.
func (r *VMs) growVolume(vmid string, d drive, v *storage.Volume, want int64) error {
	path := v.Path()
	if strings.HasPrefix(v.Name, "base-") {
		r.Printf("qemu-img: Could not open '%s': Could not open '%s': Operation not permitted\n", path, path)
		return fail.With(255, "command '/usr/bin/qemu-img resize '--preallocation=%s' -f %s %s %d' failed: exit code 1",
			map[bool]string{true: "metadata", false: "off"}[v.Format == "qcow2"], v.Format, path, want)
	}

	if err := r.Grow(v, want); err != nil {
		return err
	}
	if r.RunningPID(vmid) != 0 {
		return r.sendDeviceCommand(vmid, "block_resize", map[string]any{"node-name": "drive-" + d.key, "size": want})
	}
	if v.Store.IsFileBased() {
		r.Printf("Image resized.\n")
	}
	return nil
}

// importDisk implements qm disk import. It is no task; the volume lands on unusedN.
func (r *VMs) importDisk(p schema.Params) error {
	vmid, src := p["vmid"], p["source"]
	if st, err := os.Stat(r.hostFile(src)); err != nil {
		return fail.With(2, "%s: non-existent or non-regular file", src)
	} else if !st.Mode().IsRegular() {
		return fail.With(255, "%s: non-existent or non-regular file", src)
	}

	if _, err := r.loadUnlocked(vmid); err != nil {
		return err
	}
	if _, err := r.FindStorage(p["storage"]); err != nil {
		return err
	}

	r.Printf("importing disk '%s' to VM %s ...\n", src, vmid)
	return r.WithLock(vmid, func() error { return r.importLocked(vmid, p) })
}

// hostFile returns where a file named on the command line is: a relative one is
// beside where the program was started.
func (r *VMs) hostFile(name string) string {
	if strings.HasPrefix(name, "/") {
		return r.Path(name)
	}
	return name
}

func (r *VMs) importLocked(vmid string, p schema.Params) error {
	file := r.hostFile(p["source"])
	srcFormat, size, err := disk.Info(file)
	if err != nil {
		return err
	}
	v, err := r.AllocVolume(p["storage"], vmid, p["format"], "", size)
	if err != nil {
		return err
	}
	if err := r.CopyFile(v, file, p["source"], srcFormat); err != nil {
		r.freeOrWarn(v.ID)
		return err
	}

	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	key := p["target-disk"]
	if key != "" && c.main[key] != "" {
		r.freeOrWarn(v.ID)
		return fail.With(39, "cowardly refusing to overwrite existing entry: %s", key)
	}
	if key == "" {
		key = c.main.addUnused(v.ID)
	} else {
		c.main[key] = v.ID
	}

	r.Printf("%s: successfully imported disk '%s'\n", key, v.ID)
	return r.storeConfig(vmid, c)
}

// unlink implements qm disk unlink, which is a qm set --delete.
func (r *VMs) unlink(p schema.Params) error {
	if p["idlist"] == "" {
		return fail.BadParam(2, "idlist", "property is missing and it is not optional")
	}
	q := schema.Params{"vmid": p["vmid"], "delete": p["idlist"]}
	if p["force"] != "" {
		q["force"] = p["force"]
	}
	return r.set(q)
}

// rescan implements qm disk rescan: it corrects sizes and lists what no configuration
// names as unusedN.
func (r *VMs) rescan(p schema.Params) error {
	r.Printf("rescan volumes...\n")
	ids := []string{p["vmid"]}
	if p["vmid"] == "" {
		var err error
		if ids, err = r.Guests(); err != nil {
			return err
		}
	}
	var errs error
	for _, vmid := range ids {
		errs = errors.Join(errs, r.WithLock(vmid, func() error { return r.rescanVM(vmid, p.On("dryrun")) }))
	}
	return errs
}

func (r *VMs) rescanVM(vmid string, dry bool) error {
	c, err := r.loadUnlocked(vmid)
	if err != nil {
		return err
	}

	changed := false
	for _, d := range c.main.drives() {
		v, err := r.ExistingVolume(d.file)
		if err != nil || d.isCDROM() || d.opts["size"] == "" {
			continue
		}
		if size := schema.FormatSize(r.VolumeSize(v)); d.opts["size"] != size {
			r.Printf("VM %s (%s): size of disk '%s' updated from %s to %s\n", vmid, d.key, d.file, d.opts["size"], size)
			d.opts["size"] = size
			c.main[d.key] = d.String()
			changed = true
		}
	}

	known := c.volumes()
	list, err := r.StorageList()
	if err != nil {
		return err
	}
	for _, s := range list {
		if _, err := r.UsableStorage(s.ID); err != nil || !s.SupportsContent("images") {
			continue
		}
		volumes, err := r.GuestVolumes(s, vmid)
		if err != nil {
			return err
		}

		slices.SortFunc(volumes, func(a, b *storage.Volume) int { return strings.Compare(a.ID, b.ID) })
		for _, v := range volumes {
			if slices.Contains(known, v.ID) || strings.Contains(v.Name, "-cloudinit") {
				continue
			}
			key := c.main.addUnused(v.ID)
			r.Printf("VM %s add unreferenced volume '%s' as '%s' to config\n", vmid, v.ID, key)
			changed = true
		}
	}

	if !changed || dry {
		return nil
	}
	return r.storeConfig(vmid, c)
}
