package qm

import (
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/cluster"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// destroy implements qm destroy.
func (r *VMs) destroy(p schema.Params) error {
	vmid := p["vmid"]
	if err := r.checkDestroy(vmid, p); err != nil {
		return err
	}
	return r.runLockedTask("qmdestroy", vmid, func(t *VMs) error { return t.destroyLocked(vmid, p) })
}

// checkDestroy returns the error that forbids a destroy. It runs before the task, and again under the VM's lock.
func (r *VMs) checkDestroy(vmid string, p schema.Params) error {
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}

	if c.main["protection"] == "1" {
		return fail.With(255, "can't remove VM %s - protection mode enabled", vmid)
	}
	if !p.On("purge") {
		if _, configured, err := cluster.HAManaged(r.Node, vmid); err != nil {
			return err
		} else if configured {
			return fail.With(255, "unable to remove VM %s - used in HA resources and purge parameter not set.", vmid)
		}
		if err := cluster.CheckReplication(r.Node, vmid); err != nil {
			return err
		}
	}
	if r.RunningPID(vmid) != 0 {
		return fail.With(25, "VM %s is running - destroy failed", vmid)
	}
	return nil
}

func (r *VMs) destroyLocked(vmid string, p schema.Params) error {
	if err := r.checkDestroy(vmid, p); err != nil {
		return err
	}
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	if c.main["lock"] != "suspended" {
		if err := c.checkLockUnless(p.On("skiplock")); err != nil {
			return err
		}
	}
	if err := r.checkClones(c); err != nil {
		return err
	}

	r.freeVolumes(vmid, c)
	if p.On("destroy-unreferenced-disks") {
		r.freeUnreferenced(vmid)
	}

	// The VMID stays taken until the last step; of the VM nothing is left.
	left := newConf()
	left.main["lock"] = "destroyed"
	if err := r.storeConfig(vmid, left); err != nil {
		return err
	}

	if err := errors.Join(cluster.RemoveAccess(r.Node, vmid), r.RemovePVE("firewall/"+vmid+".fw")); err != nil {
		return err
	}
	if p.On("purge") {
		if err := cluster.Purge(r.Call, vmid); err != nil {
			return err
		}
	}
	return r.RemovePVE(r.confName(vmid))
}

// checkClones refuses to destroy a template whose disks have linked clones.
func (r *VMs) checkClones(c *conf) error {
	if c.main["template"] != "1" {
		return nil
	}

	for _, d := range c.main.drives() {
		v, err := r.ExistingVolume(d.file)
		if err != nil || !strings.HasPrefix(v.Name, "base-") {
			continue
		}
		if used, err := r.HasClones(v); err != nil {
			return err
		} else if used {
			return fail.With(255, "base volume '%s' is still in use by linked cloned", v.ID)
		}
	}
	return nil
}

// volumes returns the volumes a configuration names, snapshots' and unused ones
// too, each once.
func (c *conf) volumes() []string {
	var list []string
	add := func(volid string) {
		if id, _ := schema.SplitVolume(volid); id != "" && !slices.Contains(list, volid) {
			list = append(list, volid)
		}
	}

	for _, s := range c.sections() {
		for _, d := range append(s.drives(), s.unusedVolumes()...) {
			if !d.realCD() {
				add(d.file)
			}
		}
		add(s["vmstate"])
	}
	for key, value := range c.pending {
		if schema.IsDrive(key) {
			if d := parseDrive(key, value); !d.realCD() {
				add(d.file)
			}
		}
	}
	return list
}

func (c *conf) sections() []section {
	list := []section{c.main}
	for _, s := range c.snapshots {
		list = append(list, s)
	}
	return list
}

// freeVolumes frees what the configuration names and the VM owns; what cannot
// be freed is a warning, and stays.
func (r *VMs) freeVolumes(vmid string, c *conf) {
	for _, volid := range c.volumes() {
		v, err := r.ParseVolume(volid)
		if err != nil {
			r.TaskWarn("failed to get path and owner of volume '%s': %v", volid, err)
			continue
		}
		if v.VMID != vmid {
			continue // another VM's, attached here
		}
		if err := r.FreeVolume(volid); err != nil {
			r.TaskWarn("Could not remove disk '%s', check manually: %v", volid, err)
		}
	}
}

// freeUnreferenced frees every volume of the VMID, on all usable storages.
func (r *VMs) freeUnreferenced(vmid string) {
	list, err := r.StorageList()
	if err != nil {
		return
	}

	for _, s := range list {
		if _, err := r.UsableStorage(s.ID); err != nil || !s.SupportsContent("images") {
			continue
		}
		volumes, _ := r.GuestVolumes(s, vmid)
		for _, v := range volumes {
			if _, err := os.Lstat(r.Path(v.Path())); err != nil {
				continue
			}
			if err := r.FreeVolume(v.ID); err != nil {
				r.TaskWarn("Could not remove disk '%s', check manually: %v", v.ID, err)
			}
		}
	}
}
