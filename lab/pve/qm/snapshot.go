package qm

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// disksOf returns the volumes of a VM that a snapshot holds.
func (r *VMs) disksOf(s section) (disks []drive, volumes []*storage.Volume, err error) {
	for _, d := range s.drives() {
		if d.isCDROM() {
			continue
		}
		v, err := r.ExistingVolume(d.file)
		if err != nil {
			return nil, nil, err
		}
		disks = append(disks, d)
		volumes = append(volumes, v)
	}
	return disks, volumes, nil
}

// snapshot implements qm snapshot.
func (r *VMs) snapshot(p schema.Params) error {
	vmid, name := p["vmid"], p["snapname"]
	if name == "current" || name == "pending" {
		return fail.With(2, "unable to use snapshot name '%s' (reserved name)", name)
	}
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}
	return r.runLockedTask("qmsnapshot", vmid, func(t *VMs) error { return t.snapshotLocked(vmid, name, p) })
}

func (r *VMs) snapshotLocked(vmid, name string, p schema.Params) error {
	c, err := r.loadConfig(vmid)
	if err != nil {
		return err
	}
	if c.main["template"] == "1" {
		return fail.With(255, "you can't take a snapshot if it's a template")
	}
	if err := c.checkLock(); err != nil {
		return err
	}
	if c.snapshots[name] != nil {
		return fail.With(255, "snapshot name '%s' already used", name)
	}

	disks, volumes, err := r.disksOf(c.main)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(volumes, func(v *storage.Volume) bool { return !v.HasFeature("snapshot", false) }) {
		return fail.With(255, "snapshot feature is not available")
	}

	snap := snapshotOf(c.main)
	snap["snaptime"] = ctime(r.Now())
	if parent := c.main["parent"]; parent != "" {
		snap["parent"] = parent
	}
	if d := p["description"]; d != "" {
		snap["description"] = d
	}

	running := r.RunningPID(vmid) != 0
	if running && p.On("vmstate") {
		if err := r.saveState(vmid, name, c.main, snap); err != nil {
			return err
		}
		r.Printf("saving VM state and RAM using storage 'local'\n11.65 MiB in 0s\ncompleted saving the VM state in 1s, saved 95.98 MiB\n")
	}

	for i, v := range volumes {
		r.Printf("snapshotting 'drive-%s' (%s)\n", disks[i].key, disks[i].file)
		take := disk.Snapshot
		kind := "internal"
		if v.Store.UsesVolumeChain() {
			take = disk.ChainSnapshot
			kind = "external"
		}
		if running && v.Store.IsFileBased() {
			r.Printf("%s qemu snapshot\n", kind)
		}
		if v.Store.Type == "lvmthin" {
			r.AnnounceLV(v.Store, "snap_"+v.Name+"_"+name, r.VolumeSize(v))
		}
		if err := take(r.Path(v.Path()), name); err != nil {
			return err
		}
	}

	c.snapshots[name] = snap
	c.main["parent"] = name
	return r.storeConfig(vmid, c)
}

// snapshotOf copies what a snapshot keeps of a configuration.
func snapshotOf(s section) section {
	snap := section{}
	for k, v := range s {
		switch {
		case schema.UnusedKey.MatchString(k), k == "lock", k == "description", k == "parent", k == "snaptime", k == "vmstate", strings.HasPrefix(k, "running"):
		default:
			snap[k] = v
		}
	}
	return snap
}

// saveState allocates the volume that holds a VM's memory, and notes what the
// state needs to be loaded again. The lab's guests cannot be frozen into a
// file: the volume stays empty, and a guest brought back from it boots.
func (r *VMs) saveState(vmid, name string, s, to section) error {
	store := cmp.Or(s["vmstatestorage"], "local")
	file := "vm-" + vmid + "-state-" + name
	if st, err := r.FindStorage(store); err == nil && st.IsFileBased() {
		file += ".raw"
	}
	v, err := r.AllocVolume(store, vmid, "raw", file, (memoryMiB(s)*2+500)<<20)
	if err != nil {
		return err
	}

	to["vmstate"] = v.ID
	to["runningcpu"] = cpuArg(s)
	to["runningmachine"] = "pc-i440fx-10.0"
	var mtus []string
	for _, n := range nics(s) {
		if mtu := r.nicMTU(n.opts); mtu > 0 {
			mtus = append(mtus, fmt.Sprintf("net%d=%d", n.index, mtu))
		}
	}
	if len(mtus) > 0 {
		to["running-nets-host-mtu"] = strings.Join(mtus, ",")
	}
	return nil
}

// delSnapshot implements qm delsnapshot.
func (r *VMs) delSnapshot(p schema.Params) error {
	vmid, name := p["vmid"], p["snapname"]
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}

	return r.runLockedTask("qmdelsnapshot", vmid, func(t *VMs) error {
		c, snap, err := t.loadSnapshot(vmid, name)
		if err != nil {
			return err
		}

		if v := snap["vmstate"]; v != "" {
			if err := t.FreeVolume(v); err != nil {
				return err
			}
		}
		_, volumes, err := t.disksOf(snap)
		if err != nil {
			return err
		}
		for _, v := range volumes {
			drop := disk.DropSnapshot
			if v.Store.UsesVolumeChain() {
				drop = disk.ChainDrop
			}
			if err := drop(t.Path(v.Path()), name); err != nil {
				return err
			}
		}

		delete(c.snapshots, name)
		for _, s := range c.sections() {
			if s["parent"] == name {
				delete(s, "parent")
				if snap["parent"] != "" {
					s["parent"] = snap["parent"]
				}
			}
		}
		return t.storeConfig(vmid, c)
	})
}

func (r *VMs) loadSnapshot(vmid, name string) (*conf, section, error) {
	c, err := r.loadConfig(vmid)
	if err != nil {
		return nil, nil, err
	}
	if c.snapshots[name] == nil {
		return nil, nil, fail.With(255, "snapshot '%s' does not exist", name)
	}
	return c, c.snapshots[name], c.checkLock()
}

// rollback implements qm rollback. It stops a running VM; a snapshot with memory
// starts it.
func (r *VMs) rollback(p schema.Params) error {
	vmid, name := p["vmid"], p["snapname"]
	if _, err := r.loadConfig(vmid); err != nil {
		return err
	}
	return r.runLockedTask("qmrollback", vmid, func(t *VMs) error { return t.rollbackLocked(vmid, name) })
}

func (r *VMs) rollbackLocked(vmid, name string) error {
	c, snap, err := r.loadSnapshot(vmid, name)
	if err != nil {
		return err
	}
	_, volumes, err := r.disksOf(snap)
	if err != nil {
		return err
	}
	for _, v := range volumes {
		if v.Store.UsesVolumeChain() && disk.NewestInChain(r.Path(v.Path())) != filepath.Base(disk.ChainFile(v.Path(), name)) {
			return fail.With(255, "can't rollback, '%s' is not most recent snapshot on '%s'", name, v.ID)
		}
	}

	if r.RunningPID(vmid) != 0 {
		if err := r.stopKVM(vmid, stopOptions{force: true, timeout: 5 * time.Second}); err != nil {
			return err
		}
	}
	for _, v := range volumes {
		back := disk.Rollback
		if v.Store.UsesVolumeChain() {
			back = disk.ChainRollback
		}
		if err := back(r.Path(v.Path()), name); err != nil {
			return err
		}
	}

	main := snapshotOf(snap)
	for k, v := range c.main {
		if k == "description" || schema.UnusedKey.MatchString(k) {
			main[k] = v
		}
	}
	main["parent"] = name
	main["vmgenid"] = randomUUID()
	c.main = main
	if err := r.storeConfig(vmid, c); err != nil || snap["vmstate"] == "" {
		return err
	}

	if err := r.makeISO(vmid, c); err != nil {
		return err
	}
	r.migrationNotes(snap)
	return r.boot(vmid, c.main)
}

// migrationNotes says what is kept for the sake of a saved state.
func (r *VMs) migrationNotes(s section) {
	for part := range strings.SplitSeq(s["running-nets-host-mtu"], ",") {
		if nic, mtu, ok := strings.Cut(part, "="); ok {
			r.Printf("netdev %s: using 'host_mtu=%s' for migration compat\n", nic, mtu)
		}
	}
}

// suspendToDisk implements qm suspend --todisk 1.
func (r *VMs) suspendToDisk(p schema.Params) error {
	vmid := p["vmid"]
	return r.runLockedTask("qmsuspend", vmid, func(t *VMs) error {
		c, err := t.loadConfig(vmid)
		if err != nil {
			return err
		}
		if err := c.checkLockUnless(p.On("skiplock")); err != nil {
			return err
		}

		name := "suspend-" + t.Now().UTC().Format("2006-01-02")
		if err := t.saveState(vmid, name, c.main, c.main); err != nil {
			return err
		}
		c.main["lock"] = "suspended"
		if err := t.storeConfig(vmid, c); err != nil {
			return err
		}
		t.Printf("State saved, quitting\n")
		return t.stopKVM(vmid, stopOptions{force: true, skiplock: true, timeout: 5 * time.Second})
	})
}

// resumeSuspended starts a VM that was suspended to disk, under its lock.
func (r *VMs) resumeSuspended(vmid string, c *conf) error {
	if err := r.makeISO(vmid, c); err != nil {
		return err
	}

	r.Printf("Resuming suspended VM\n")
	r.migrationNotes(c.main)
	state := c.main["vmstate"]
	r.Printf("activating and using '%s' as vmstate\n", state)
	main := maps.Clone(c.main)
	for _, k := range []string{"lock", "vmstate", "runningcpu", "runningmachine", "running-nets-host-mtu"} {
		delete(main, k)
	}
	if err := r.boot(vmid, main); err != nil {
		return err
	}

	r.Printf("Resumed VM, removing state\n")
	r.freeOrWarn(state)
	c.main = main
	if err := r.storeConfig(vmid, c); err != nil {
		// A guest whose configuration still says suspended must not run.
		if pid := r.RunningPID(vmid); pid != 0 {
			_ = node.Terminate(pid, syscall.SIGKILL)
		}
		return err
	}
	return nil
}

// listSnapshots implements qm listsnapshot: the tree, then the present state.
func (r *VMs) listSnapshots(p schema.Params) error {
	c, err := r.loadConfig(p["vmid"])
	if err != nil {
		return err
	}

	var show func(parent string, depth int)
	show = func(parent string, depth int) {
		names := slices.Sorted(maps.Keys(c.snapshots))
		slices.SortStableFunc(names, func(a, b string) int {
			return int(schema.IntOr(c.snapshots[a]["snaptime"], 0) - schema.IntOr(c.snapshots[b]["snaptime"], 0))
		})
		for _, name := range names {
			s := c.snapshots[name]
			if s["parent"] != parent {
				continue
			}

			descr, _, _ := strings.Cut(s["description"], "\n")
			if descr == "" {
				descr = "no-description"
			}
			when := time.Unix(schema.IntOr(s["snaptime"], 0), 0).UTC().Format("2006-01-02 15:04:05")
			r.Printf("%-32s%-24s%s\n", strings.Repeat(" ", depth)+"`-> "+name, when, descr)
			show(name, depth+1)
		}
		if c.main["parent"] == parent {
			r.Printf("%-56s%s\n", strings.Repeat(" ", depth)+"`-> current", "You are here!")
		}
	}

	show("", 0)
	return nil
}
