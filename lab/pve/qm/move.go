package qm

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// move implements qm disk move: to another storage or format, or to another VM.
func (r *VMs) move(p schema.Params) error {
	switch {
	case p["target-vmid"] != "" && p["storage"] != "":
		return fail.BadParam(2, "target-vmid", "either set 'storage' or 'target-vmid', but not both")
	case p["target-vmid"] != "":
		return r.reassignVolume(p)
	case p["storage"] == "":
		return fail.BadParam(2, "storage", "'storage' or 'target-vmid' is missing")
	}
	return r.moveStorage(p)
}

// moveStorage copies a volume and leaves the old one as unusedN, or frees it.
func (r *VMs) moveStorage(p schema.Params) error {
	vmid, key := p["vmid"], p["disk"]
	c, err := r.loadUnlocked(vmid)
	if err != nil {
		return err
	}
	if d := p["digest"]; d != "" && d != c.digest {
		return fail.With(255, "checksum mismatch (file change by other user?)")
	}
	if c.main[key] == "" {
		return fail.With(255, "disk '%s' does not exist", key)
	}

	target, err := r.FindStorage(p["storage"])
	if err != nil {
		return err
	}
	d := parseDrive(key, c.main[key])
	v, err := r.ParseVolume(d.file)
	if err != nil {
		return err
	}

	if target.ID == v.Store.ID && (p["format"] == "" || p["format"] == v.Format) {
		return fail.With(255, "you can't move to the same storage with same format")
	}
	if !target.SupportsContent("images") {
		return fail.BadParam(255, "storage", "storage '%s' does not support vm images", target.ID)
	}
	inSnapshot := func(v localVolume) bool { return v.drive.file == d.file && v.snapshots }
	if p.On("delete") && slices.ContainsFunc(referencedVolumes(c), inSnapshot) {
		return fail.With(255, "you can't move a disk with snapshots and delete the source")
	}

	return r.runLockedTask("qmmove", vmid, func(t *VMs) error {
		if t.RunningPID(vmid) == 0 {
			return t.moveLocked(c, d, v, p)
		}
		// The lab's guest starts again on the new disk, where the real one goes on.
		if err := t.stopKVM(vmid, stopOptions{force: true, timeout: seconds("", t.Timeouts().QMPQuit)}); err != nil {
			return err
		}
		err := t.moveLocked(c, d, v, p)
		return errors.Join(err, t.boot(vmid, c.main))
	})
}

func (r *VMs) moveLocked(c *conf, d drive, old *storage.Volume, p schema.Params) error {
	vmid := p["vmid"]
	r.Printf("copying volume '%s' from current storage '%s' to target storage '%s'\n", old.ID, old.Store.ID, p["storage"])
	m := createdVolumes{}
	if err := r.cloneFull(&d, schema.Params{"newid": vmid, "storage": p["storage"], "format": p["format"]}, &m); err != nil {
		r.freeOrWarn(m...)
		return fail.With(255, "storage migration failed: %v", err)
	}

	c.main[d.key] = d.String()
	if !p.On("delete") {
		c.main.addUnused(old.ID)
	}
	if err := r.storeConfig(vmid, c); err != nil {
		return err
	}

	if !p.On("delete") {
		return nil
	}
	r.Printf("removing source volume '%s' after successful copy\n", old.ID)
	r.freeOrWarn(old.ID)
	return nil
}

// reassignVolume renames a volume into another VM of the node.
func (r *VMs) reassignVolume(p schema.Params) error {
	if _, _, err := r.checkReassign(p); err != nil {
		return err
	}
	vmid, to := p["vmid"], p["target-vmid"]
	ids := []string{vmid, to}
	slices.Sort(ids)
	return r.runTask("qmmove", vmid+"-"+p["disk"], func(t *VMs) error {
		return t.WithLock(ids[0], func() error {
			return t.WithLock(ids[1], func() error { return t.reassignLocked(p) })
		})
	})
}

// targetKey returns the slot a reassigned disk gets: its own unless another is named.
func targetKey(p schema.Params) string { return cmp.Or(p["target-disk"], p["disk"]) }

func (r *VMs) checkReassign(p schema.Params) (src, dst *conf, err error) {
	vmid := p["vmid"]
	to := p["target-vmid"]
	key := p["disk"]
	if _, ok := r.LocateGuest(vmid); !ok {
		return nil, nil, fail.With(255, "could not find VM %s", vmid)
	}
	g, ok := r.LocateGuest(to)
	switch {
	case !ok:
		return nil, nil, fail.With(255, "could not find target VM %s", to)
	case g.Node != r.Config().NodeName:
		return nil, nil, fail.With(255, "Both VMs need to be on the same node (%s) but target VM is on %s.", r.Config().NodeName, g.Node)
	}

	if src, err = r.loadConfig(vmid); err != nil {
		return nil, nil, err
	}
	if dst, err = r.loadConfig(to); err != nil {
		return nil, nil, err
	}
	for _, c := range []*conf{src, dst} {
		if err := c.checkLock(); err != nil {
			return nil, nil, err
		}
		if c.main["template"] == "1" {
			return nil, nil, fail.With(255, "Can't move disks from or to template VMs")
		}
	}
	for _, x := range []struct{ c, want, id string }{{src.digest, p["digest"], vmid}, {dst.digest, p["target-digest"], to}} {
		if x.want != "" && x.want != x.c {
			return nil, nil, fail.With(255, "VM %s: checksum mismatch (file change by other user?)", x.id)
		}
	}

	if src.main[key] == "" {
		return nil, nil, fail.With(255, "Disk '%s' for VM '%s' does not exist", key, vmid)
	}
	if dst.main[targetKey(p)] != "" {
		return nil, nil, fail.With(255, "Target disk key '%s' is already in use for VM '%s'", targetKey(p), to)
	}
	d := parseDrive(key, src.main[key])
	if d.isCDROM() {
		return nil, nil, fail.With(255, "CD drive contents can't be moved to another VM")
	}

	for _, s := range src.snapshots {
		for _, sd := range s.drives() {
			if sd.file == d.file {
				return nil, nil, fail.With(255, "Can't move disk used by a snapshot to another VM")
			}
		}
	}
	v, err := r.ParseVolume(d.file)
	switch {
	case err != nil:
		return nil, nil, err
	case !v.HasFeature("rename", false):
		return nil, nil, fail.With(255, "Storage does not support moving of this disk to another VM")
	case r.RunningPID(vmid) != 0 && !schema.UnusedKey.MatchString(key):
		return nil, nil, fail.With(255, "Cannot move disk to another VM while the source VM is running - detach first")
	}
	return src, dst, nil
}

func (r *VMs) reassignLocked(p schema.Params) error {
	vmid := p["vmid"]
	to := p["target-vmid"]
	key := p["disk"]
	slot := targetKey(p)
	src, dst, err := r.checkReassign(p)
	if err != nil {
		return err
	}
	d := parseDrive(key, src.main[key])
	v, err := r.ParseVolume(d.file)
	if err != nil {
		return err
	}

	r.DieIfAt("reassign begun")
	r.Printf("reassign disk '%s' from VM '%s' as '%s' to VM '%s'\n", key, vmid, slot, to)
	if v.Store.UsesVolumeChain() && disk.NewestInChain(r.Path(v.Path())) != "" {
		return fail.With(255, "we can't rename volume if a snapshot backed by a volume-chain exists")
	}
	name := r.UnusedVolumeName(v.Store, to, "disk")
	if v.Store.IsFileBased() {
		name = to + "/" + name + "." + v.Format
	}
	moved, err := v.Store.Parse(v.OnBase(name))
	if err != nil {
		return err
	}

	if gone, err := r.ExistingVolume(d.file); err != nil {
		if gone != nil && v.Store.Kind().NameInErrors == "lvm" {
			vg := filepath.Base(filepath.Dir(v.Path()))
			return fail.With(255, "lvrename '%s/%s' to '%s' error:   Existing logical volume %[2]q not found in volume group %[1]q", vg, v.Name, moved.Name)
		}
		return err
	}
	if err := os.MkdirAll(filepath.Dir(r.Path(moved.Path())), 0o750); err != nil {
		return err
	}
	if err := disk.Rename(r.Path(v.Path()), r.Path(moved.Path())); err != nil {
		return fmt.Errorf("rename '%s' to '%s' failed - %w", v.Path(), moved.Path(), err)
	}
	r.AnnounceRename(v, moved)
	r.DieIfAt("reassign renamed")

	r.Printf("removing disk '%s' from VM '%s' config\n", key, vmid)
	delete(src.main, key)
	r.dropFromBoot(src, key)
	if boot, changed := src.pending["boot"]; changed { // at once, in qemu-server 9.2.6
		src.main["boot"] = boot
		delete(src.pending, "boot")
	}
	if err := r.storeConfig(vmid, src); err != nil {
		return err
	}
	r.DieIfAt("reassign removed")

	d.file = moved.ID
	if schema.UnusedKey.MatchString(slot) {
		dst.main[slot] = moved.ID
		return r.storeConfig(to, dst)
	}
	value := d.String()
	if !strings.Contains(value, "size=") {
		d.opts["size"] = schema.FormatSize(r.VolumeSize(moved))
		value = d.String()
	}
	q := schema.Params{slot: value}
	r.Printf("update VM %s:%s\n", to, formatSetParams(q))
	return r.updateConfig(to, dst, q)
}
