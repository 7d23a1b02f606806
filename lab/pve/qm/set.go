package qm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// set implements qm set: PVE::API2::Qemu's update_vm_api.
func (r *VMs) set(p schema.Params) error {
	vmid := p["vmid"]
	options := maps.Clone(p)
	for _, k := range []string{"vmid", "digest"} {
		delete(options, k)
	}
	if len(options) == 0 {
		return fail.With(2, "no options specified")
	}

	r.DieIfAt("set begun")
	if err := checkKeys(p); err != nil {
		return err
	}
	cdromAlias(p)
	if err := checkWithdrawn(p); err != nil {
		return err
	}
	if err := r.checkDrives(p); err != nil {
		return err
	}
	if err := r.checkHookscript(p); err != nil {
		return err
	}
	if err := r.checkAccess(p); err != nil {
		return err
	}

	return r.WithLock(vmid, func() error { return r.setLocked(vmid, p, options) })
}

// checkWithdrawn refuses to delete or revert what is no setting, or is set in the same call.
func checkWithdrawn(p schema.Params) error {
	for _, list := range []string{"revert", "delete"} {
		for _, opt := range schema.SplitList(p[list]) {
			_, known := schema.Of("config")[opt]
			_, set := p[opt]
			switch {
			case !known && !schema.UnusedKey.MatchString(opt) && opt != "vmstate":
				return fail.BadParam(255, list, "unknown option '%s'", opt)
			case set:
				return fail.BadParam(255, "delete", "you can't use '-%s' and -%s %s' at the same time", opt, list, opt)
			case list == "delete" && slices.Contains(schema.SplitList(p["revert"]), opt):
				return fail.BadParam(255, "revert", "you can't use '-delete %s' and -revert %s' at the same time", opt, opt)
			}
		}
	}
	return nil
}

func (r *VMs) setLocked(vmid string, p, options schema.Params) error {
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	r.warnAll(c)

	if d := p["digest"]; d != "" && d != c.digest {
		return fail.With(255, "checksum mismatch (file change by other user?)")
	}
	if err := c.checkLockUnless(p.On("skiplock")); err != nil {
		return err
	}
	if err := checkBalloon(c, p); err != nil {
		return err
	}

	r.Printf("update VM %s:%s\n", vmid, formatSetParams(options))
	if err := checkBootOrder(c, p); err != nil {
		return err
	}
	return r.updateConfig(vmid, c, p)
}

// checkBootOrder refuses a boot order with a device that the VM does not have.
func checkBootOrder(c *conf, p schema.Params) error {
	order, _ := strings.CutPrefix(p["boot"], "order=")
	for _, dev := range schema.SplitList(order) {
		exists := c.main[dev] != "" || c.pending[dev] != "" || p[dev] != ""
		if !exists || slices.Contains(schema.SplitList(p["delete"]), dev) {
			return fail.With(255, "invalid bootorder: device '%s' does not exist'", dev)
		}
	}
	return nil
}

// checkBalloon refuses a balloon above the VM's memory.
func checkBalloon(c *conf, p schema.Params) error {
	memory, balloon := p["memory"], p["balloon"]
	if memory == "" && balloon == "" {
		return nil
	}
	least := schema.IntOr(cmp.Or(balloon, c.pending["balloon"], c.main["balloon"]), 0)
	if least > memoryMiB(section{"memory": cmp.Or(memory, c.pending["memory"], c.main["memory"])}) {
		return fail.With(255, "balloon value too large (must be smaller than assigned memory)")
	}
	return nil
}

func (r *VMs) warnAll(c *conf) {
	for _, w := range c.warnings {
		r.Warnf("%s\n", w)
	}
	c.warnings = nil
}

// formatSetParams shows parameters as qm set does.
func formatSetParams(p schema.Params) string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(p)) {
		v := p[k]
		if k == "cipassword" {
			v = "<hidden>"
		}
		fmt.Fprintf(&b, " -%s %s", k, v)
	}
	return b.String()
}

// updateConfig makes the changes of p to a configuration that was read under the
// lock: first all into [PENDING], written, then what can be applied now.
func (r *VMs) updateConfig(vmid string, c *conf, p schema.Params) error {
	running := r.RunningPID(vmid) != 0
	if err := r.registerDeletes(vmid, c, p); err != nil {
		return err
	}
	for _, opt := range schema.SplitList(p["revert"]) {
		r.dropPending(vmid, c, opt)
		delete(c.deleting, opt)
	}

	var m createdVolumes
	values, m, cloudInit, err := r.createDisks(vmid, c.main, p)
	if err != nil {
		r.freeOrWarn(m...)
		return err
	}
	r.DieIfAt("set disks")

	r.assignMACs(p)
	for k, v := range p {
		if slices.Contains(notStored, k) {
			continue
		}
		if values[k] != "" {
			v = values[k]
		} else {
			v = storedValue(k, v)
		}
		if old, pending := c.pending[k]; !pending || old != v {
			r.dropPending(vmid, c, k)
			c.pending[k] = v
		}
		delete(c.deleting, k)
	}

	addToBoot(c, p)
	c.dropUnchanged()
	if err := r.storeConfig(vmid, c); err != nil {
		return err
	}

	if running {
		err = r.hotplug(vmid, c, p)
	} else {
		err = r.applyPending(vmid, c)
	}
	if err == nil && cloudInit {
		with := &conf{main: maps.Clone(c.main)}
		maps.Copy(with.main, c.pending)
		err = r.makeISO(vmid, with)
	}
	return err
}

// registerDeletes notes what is to be deleted; unusedN volumes go at once.
func (r *VMs) registerDeletes(vmid string, c *conf, p schema.Params) error {
	for opt := range strings.FieldsFuncSeq(p["delete"], schema.IsListSeparator) {
		_, set := c.main[opt]
		if r.dropPending(vmid, c, opt) && !set {
			continue
		}
		if !set {
			r.Warnf("cannot delete '%s' - not set in current configuration!\n", opt)
			continue
		}

		switch {
		case schema.UnusedKey.MatchString(opt):
			volid := parseDrive(opt, c.main[opt]).file
			delete(c.main, opt)
			r.freeOrWarn(volid)
			continue
		case schema.IsDrive(opt) && c.main["protection"] == "1":
			return fail.With(255, "can't remove drive '%s' - protection mode enabled", opt)
		}

		c.deleting[opt] = p.On("force")
		if schema.IsDrive(opt) || strings.HasPrefix(opt, "net") {
			r.dropFromBoot(c, opt)
		}
	}
	return nil
}

// dropPending removes a pending change, and says whether there was one. The volume of a
// pending drive becomes unusedN.
func (r *VMs) dropPending(vmid string, c *conf, opt string) bool {
	value, pending := c.pending[opt]
	delete(c.pending, opt)
	if pending && schema.IsDrive(opt) {
		r.keepOrFree(vmid, c, parseDrive(opt, value), false)
	}
	return pending
}

// dropUnchanged removes pending changes to values that are in force already.
func (c *conf) dropUnchanged() {
	maps.DeleteFunc(c.pending, func(opt, value string) bool {
		now, set := c.main[opt]
		return set && now == value
	})
	maps.DeleteFunc(c.deleting, func(opt string, _ bool) bool {
		_, set := c.main[opt]
		return !set
	})
}

// addToBoot puts new CD drives at the end of the boot order, as Proxmox does where the
// call does not say another.
func addToBoot(c *conf, p schema.Params) {
	order, ok := strings.CutPrefix(cmp.Or(c.pending["boot"], c.main["boot"]), "order=")
	if _, given := p["boot"]; given || !ok {
		return
	}
	devices := strings.Split(order, ";")
	for _, key := range schema.DriveNames {
		d := parseDrive(key, c.pending[key])
		if _, set := p[key]; set && d.realCD() && !slices.Contains(devices, key) {
			devices = append(devices, key)
			c.pending["boot"] = "order=" + strings.Join(devices, ";")
		}
	}
}

// dropFromBoot takes a device out of the boot order.
func (r *VMs) dropFromBoot(c *conf, opt string) {
	boot, ok := c.pending["boot"]
	if !ok {
		boot = c.main["boot"]
	}
	order, ok := strings.CutPrefix(boot, "order=")
	if !ok {
		return
	}
	devices := strings.Split(order, ";")
	if !slices.Contains(devices, opt) {
		return
	}

	devices = schema.Without(devices, opt)
	if len(devices) == 0 {
		c.pending["boot"] = ""
		return
	}
	c.pending["boot"] = "order=" + strings.Join(devices, ";")
}

// keepOrFree deals with the volume of a drive that leaves the VM: it becomes
// unusedN; a cloud-init volume is freed, and others with force.
func (r *VMs) keepOrFree(vmid string, c *conf, d drive, force bool) {
	if id, _ := schema.SplitVolume(d.file); id == "" || c.usesVolume(d.file) {
		return
	}

	if d.cloudInit() || (force && !d.isCDROM()) {
		if d.cloudInit() {
			c.cloudinit = section{}
		}
		r.freeOrWarn(d.file)
		return
	}
	if v, err := r.ParseVolume(d.file); err == nil && !d.isCDROM() && v.VMID == vmid {
		c.main.addUnused(d.file)
	}
}

// usesVolume reports whether a drive of the VM has the volume, also one that is pending.
func (c *conf) usesVolume(volid string) bool {
	return slices.ContainsFunc(append(c.main.drives(), c.pending.drives()...), func(d drive) bool { return d.file == volid })
}

// applyPending puts everything pending in force: the VM is stopped.
func (r *VMs) applyPending(vmid string, c *conf) error {
	for _, opt := range slices.Sorted(maps.Keys(c.deleting)) {
		r.applyDelete(vmid, c, opt, c.deleting[opt])
	}
	clear(c.deleting)
	for _, opt := range slices.Sorted(maps.Keys(c.pending)) {
		r.applyValue(vmid, c, opt, c.pending[opt])
	}
	c.pending = section{}
	return r.storeConfig(vmid, c)
}

func (r *VMs) applyDelete(vmid string, c *conf, opt string, force bool) {
	old, ok := c.main[opt]
	delete(c.main, opt)
	if ok && schema.IsDrive(opt) {
		r.keepOrFree(vmid, c, parseDrive(opt, old), force)
	}
}

func (r *VMs) applyValue(vmid string, c *conf, opt, value string) {
	old, had := c.main[opt]
	c.main[opt] = value
	if !schema.IsDrive(opt) {
		return
	}

	now := parseDrive(opt, value)
	for _, u := range c.main.unusedVolumes() {
		if u.file == now.file {
			delete(c.main, u.key)
		}
	}
	if had {
		if d := parseDrive(opt, old); d.file != now.file {
			r.keepOrFree(vmid, c, d, false)
		}
	}
}
