package qm

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// migrate is qm migrate. The guest of a running VM starts again on the other node, where the real
// one goes on: a process cannot move.
func (r *VMs) migrate(p schema.Params) error {
	vmid, target := p["vmid"], p["target"]
	if target == r.Config().NodeName {
		return fail.BadParam(2, "target", "target is local node.")
	}
	if err := r.CheckQuorum(); err != nil {
		return err
	}
	if !r.KnowsNode(target) {
		return fail.With(2, "no such cluster node '%s'", target)
	}
	c, err := r.load(vmid)
	if err != nil {
		return err
	}
	if err := c.checkLock(); err != nil {
		return err
	}
	switch running := r.Running(vmid) != 0; {
	case running && !p.On("online"):
		return fail.With(2, "can't migrate running VM without --online")
	case !running && p.On("online"):
		r.Warnf("VM isn't running. Doing offline migration instead.\n")
	}
	other, err := r.nodeNamed(target)
	if err != nil {
		return err
	}
	return r.task("qmigrate", vmid, func(t *VMs) error {
		there := New(other.NewCall(t.Context(), t.Stdin, t.Out, t.Out))
		return t.WithLock(vmid, func() error { return t.moveTo(there, vmid, storageMap(p["targetstorage"])) })
	})
}

// nodeNamed is another node of the lab.
func (r *VMs) nodeNamed(name string) (*node.Node, error) {
	hosts, err := filepath.Glob(filepath.Join(r.Config().LabDir, "hosts", "*"))
	if err != nil {
		return nil, err
	}
	for _, dir := range hosts {
		if n, err := node.Open(dir); err == nil && n.Config().NodeName == name && n.Config().Cluster == r.Config().Cluster {
			return n, nil
		}
	}
	return nil, fail.With(255, "migration aborted: node '%s' cannot be reached", name)
}

// storageMap reads --targetstorage: one storage for all, or pairs.
func storageMap(text string) func(string) string {
	to := map[string]string{}
	for pair := range strings.SplitSeq(text, ",") {
		from, there, ok := strings.Cut(pair, ":")
		if !ok {
			from, there = "", from
		}
		to[from] = there
	}
	return func(storage string) string {
		for _, there := range []string{to[storage], to[""]} {
			if there != "" && there != "1" {
				return there
			}
		}
		return storage
	}
}

// allocateAt makes the volume on the other node that src is copied to.
func (r *VMs) allocateAt(there *VMs, store, vmid string, src *storage.Volume, d drive) (*storage.Volume, error) {
	to, err := there.UsableStorage(store)
	if err != nil {
		return nil, err
	}
	format, name := src.Format, "" // the first name that is free
	if !to.Files() {
		format = "raw"
	}
	if d.cloudInit() {
		name = "vm-" + vmid + "-cloudinit"
		if to.Files() {
			name += "." + format
		}
	}
	return there.AllocVolume(store, vmid, format, name, r.VolumeSize(src))
}

// copyContents copies what the lab's guest reads from a volume.
func copyContents(d drive, from, to string) error {
	if !d.cloudInit() {
		return disk.CopyTree(from, to)
	}
	ci, err := disk.ReadCloudInit(from)
	if err != nil {
		return nil //nolint:nilerr // it was never started
	}
	return disk.WriteCloudInit(to, ci)
}

func (r *VMs) moveTo(there *VMs, vmid string, storeThere func(string) string) error {
	c, err := r.load(vmid)
	if err != nil {
		return err
	}
	r.Printf("starting migration of VM %s to node '%s' (%s)\n", vmid, there.Config().NodeName, there.Config().Address)
	running := r.Running(vmid) != 0
	if running {
		if err := r.end(vmid, stopOptions{force: true, timeout: seconds("", r.Limits().QMPQuit)}); err != nil {
			return err
		}
	}
	var old, made []string
	undo := func(err error) error {
		for _, id := range made {
			_ = there.FreeVolume(id)
		}
		if running {
			_ = r.boot(vmid, c.main)
		}
		return fail.With(255, "migration aborted: %v", err)
	}
	moved := parseConf(vmid, []byte(c.format()))
	for _, key := range slices.Sorted(maps.Keys(moved.main)) {
		d := parseDrive(key, moved.main[key])
		src, err := r.ExistingVolume(d.file)
		if err != nil || src.VMID != vmid {
			continue // no disk, or one on shared storage that somebody else has
		}
		r.Printf("found local disk '%s' (attached)\n", src.ID)
		v, err := r.allocateAt(there, storeThere(src.Store.ID), vmid, src, d)
		if err != nil {
			return undo(err)
		}
		made = append(made, v.ID)
		if err := there.CopyFile(v, r.Path(src.Path()), src.Path(), src.Format); err != nil {
			return undo(err)
		}
		if err := copyContents(d, r.Path(src.Path()), there.Path(v.Path())); err != nil {
			return undo(err)
		}
		old = append(old, src.ID)
		d.file = v.ID
		moved.main[key] = d.String()
	}
	if err := r.RemovePVE("nodes/" + r.Config().NodeName + "/qemu-server/" + vmid + ".conf"); err != nil {
		return undo(err)
	}
	if err := there.store(vmid, moved); err != nil {
		return err
	}
	for _, id := range old {
		if err := r.FreeVolume(id); err != nil {
			r.Warnf("%v\n", err)
		}
	}
	if running && strings.Contains(moved.main["cpu"], "host") && r.Config().Trouble.OtherCPU != there.Config().Trouble.OtherCPU {
		r.Printf("ERROR: tunnel replied 'ERR: resume failed - VM %s not running' to command 'resume %[1]s'\nERROR: migration finished with problems\n", vmid)
		return fail.With(255, "migration problems")
	}
	if running {
		if err := there.boot(vmid, moved.main); err != nil {
			return err
		}
	}
	r.Printf("migration finished successfully\n")
	return nil
}
