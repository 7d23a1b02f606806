package qm

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/cluster"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// migrate implements qm migrate. The guest of a running VM starts again on the other node, where the real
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

	if _, err := r.loadUnlocked(vmid); err != nil {
		return err
	}

	targets := cluster.ReplicationTargets(r.Node, vmid)
	_, replicated := targets[target]
	switch running := r.RunningPID(vmid) != 0; {
	case running && !p.On("online"):
		return fail.With(2, "can't migrate running VM without --online")
	case running && len(targets) > 0 && !replicated && !p.On("force"):
		return fail.With(2, "Cannot live-migrate replicated VM to node '%s' - not a replication target. Use 'force' to override.", target)
	case !running && p.On("online"):
		r.Warnf("VM isn't running. Doing offline migration instead.\n")
	}

	other, err := r.NodeNamed(target)
	if err != nil {
		return err
	}
	there := New(other.NewCall(r.Context(), r.Stdin, r.Out, r.Out))
	if err := there.checkStorageMap(p["targetstorage"]); err != nil {
		return err
	}

	return r.runTask("qmigrate", vmid, func(t *VMs) error {
		m := &migration{
			VMs: t, there: New(other.NewCall(t.Context(), t.Stdin, t.Out, t.Out)), vmid: vmid, params: p,
			storeThere: storageMap(p["targetstorage"]), replicated: replicated, jobRemoved: targets[target],
		}
		return t.WithLock(vmid, m.run)
	})
}

// NodeNamed returns another node of the lab.
func (r *VMs) NodeNamed(name string) (*node.Node, error) {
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

// checkStorageMap refuses a storage of --targetstorage that cannot hold disks on this node.
func (r *VMs) checkStorageMap(text string) error {
	for pair := range strings.SplitSeq(text, ",") {
		id := pair[strings.Index(pair, ":")+1:]
		if id == "" || id == "1" {
			continue
		}
		s, err := r.EnabledStorage(id)
		if err != nil {
			return err
		}
		if !s.SupportsContent("images") {
			return fail.With(255, "storage '%s' does not support vm images", id)
		}
	}
	return nil
}

// migration is one task of qm migrate.
type migration struct {
	*VMs
	there      *VMs
	vmid       string
	params     schema.Params
	storeThere func(string) string
	// replicated says that a job copies the VM to the other node, jobRemoved that it is marked for removal.
	replicated, jobRemoved bool
	running                bool
}

func (m *migration) run() error {
	c, err := m.loadConfig(m.vmid)
	if err != nil {
		return err
	}
	m.running = m.RunningPID(m.vmid) != 0
	m.Printf("starting migration of VM %s to node '%s' (%s)\n", m.vmid, m.there.Config().NodeName, m.there.Config().Address)
	local, err := m.checkPreconditions(c)
	if err != nil {
		return m.abort(err)
	}

	if m.running {
		if err := m.stopKVM(m.vmid, stopOptions{force: true, timeout: seconds("", m.Timeouts().QMPQuit)}); err != nil {
			return err
		}
	}
	moved, err := m.sendVM(c, local)
	if err != nil {
		if m.running {
			_ = m.boot(m.vmid, c.main)
		}
		return m.abort(err)
	}

	if err := m.there.storeConfig(m.vmid, moved); err != nil {
		return err
	}
	for _, v := range local {
		m.freeOrWarn(v.ID)
	}

	otherCPU := m.Config().Faults.OtherCPU != m.there.Config().Faults.OtherCPU
	if m.running && otherCPU && strings.Contains(moved.main["cpu"], "host") {
		m.Printf("ERROR: tunnel replied 'ERR: resume failed - VM %s not running' to command 'resume %[1]s'\nERROR: migration finished with problems\n", m.vmid)
		return fail.With(255, "migration problems")
	}
	if m.running {
		if err := m.there.boot(m.vmid, moved.main); err != nil {
			return err
		}
	}
	m.Printf("migration finished successfully\n")
	return nil
}

func (m *migration) abort(err error) error {
	m.Printf("%s ERROR: migration aborted (duration 00:00:00): %v\n", time.Now().Format(time.DateTime), err)
	return fail.With(255, "migration aborted")
}

// sendVM copies the local volumes, takes the configuration off this node, and returns it as the other node gets it.
// After a failure it frees the copies.
func (m *migration) sendVM(c *conf, local []localVolume) (moved *conf, err error) {
	var copies createdVolumes
	defer func() {
		if err != nil {
			m.there.freeOrWarn(copies...)
		}
	}()

	var renames []string
	for _, src := range local {
		v, err := m.allocateTarget(src)
		if err != nil {
			return nil, fmt.Errorf("storage migration for '%s' to storage '%s' failed - %w", src.ID, m.storeThere(src.Store.ID), err)
		}
		copies = append(copies, v.ID)
		renames = append(renames, src.ID, v.ID)
		if err := m.there.CopyFile(v, m.Path(src.Path()), src.Path(), src.Format); err != nil {
			return nil, err
		}
		if err := copyContents(src.drive, m.Path(src.Path()), m.there.Path(v.Path())); err != nil {
			return nil, err
		}
	}

	text := strings.NewReplacer(renames...).Replace(c.format())
	moved = parseConf(m.vmid, []byte(text))
	return moved, m.RemovePVE(m.confName(m.vmid))
}

// allocateTarget makes the volume on the other node that src is copied to.
func (m *migration) allocateTarget(src localVolume) (*storage.Volume, error) {
	to, err := m.there.UsableStorage(m.storeThere(src.Store.ID))
	if err != nil {
		return nil, err
	}

	format := src.Format
	name := "" // the first name that is free
	if m.running && src.attached {
		if !to.IsFileBased() {
			format = "raw"
		}
	} else if err := src.checkExchange(to); err != nil {
		return nil, err
	}
	if src.drive.cloudInit() {
		name = "vm-" + m.vmid + "-cloudinit"
		if to.IsFileBased() {
			name += "." + format
		}
	}
	return m.there.AllocVolume(to.ID, m.vmid, format, name, m.VolumeSize(src.Volume))
}

// copyContents copies what the lab's guest reads from a volume.
func copyContents(d drive, from, to string) error {
	if !d.cloudInit() {
		return errors.Join(disk.CopyTree(from, to), disk.CopySnapshots(from, to))
	}
	ci, err := disk.ReadCloudInit(from)
	if err != nil {
		return nil //nolint:nilerr // it was never started
	}
	return disk.WriteCloudInit(to, ci)
}
