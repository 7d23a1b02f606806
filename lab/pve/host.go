package pve

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/qm"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// Host is a simulated host with its programs and daemons.
type Host struct {
	*node.Node
	loaded bool // the next program's modules were loaded before
}

// NewHost lays out a host's folder (DIR/hosts/NAME) and its part of the cluster
// file system. On a folder that is there already it keeps what guests,
// administrators and programs made and rewrites the rest.
func NewHost(cfg node.Config) error {
	h, err := node.New(cfg)
	if err != nil {
		return err
	}
	return storage.WriteConfig(h)
}

// Open reads a host that NewHost made. hostDir is DIR/hosts/NAME.
func Open(hostDir string) (*Host, error) {
	h, err := node.Open(hostDir)
	if err != nil {
		return nil, err
	}
	return &Host{Node: h}, nil
}

// Run runs one call of a program on this host, by the name in argv[0].
func (h *Host) Run(ctx context.Context, argv []string, stdin io.Reader, stdout, stderr io.Writer) int {
	begin := h.Now()
	r := h.program(h.NewCall(ctx, stdin, stdout, stderr))
	name := filepath.Base(argv[0])
	if tool, ok := r.Tools()[name]; ok { // not Proxmox's: it loads no modules, and is not in calls.jsonl
		err := tool(argv[1:])
		if err != nil {
			fmt.Fprintln(stderr, err)
		}
		return fail.Code(err)
	}

	cost := h.Cost(name, argv[1:])
	if h.loaded {
		cost.Startup = max(0, cost.Startup-h.Cost("qm", nil).Startup) // pvesh has more than qm
	}
	err := r.SimulateWork(name, cost.Startup)
	if err == nil && name != "pveversion" {
		err = r.WaitWhileHung()
	}
	if err == nil {
		err = r.dispatch(name, argv[1:])
	}

	code := fail.Code(err)
	if err != nil && err.Error() != "" {
		fmt.Fprint(stderr, r.errorMessage(err))
	}
	_ = r.SimulateWork(name, cost.Work)
	h.logCall(argv, begin, code)
	return code
}

func (h *Host) program(c *node.Call) *program { return &program{VMs: qm.New(c)} }

// simulateModuleLoad takes the time that loading Proxmox's modules takes, for a process that keeps them.
func (h *Host) simulateModuleLoad(ctx context.Context) int {
	if h.NewCall(ctx, nil, io.Discard, io.Discard).SimulateWork("perl", h.Cost("qm", nil).Startup) != nil {
		return 1
	}
	return 0
}

// SetStorageOffline takes a storage and its volumes offline, or brings them back unchanged.
func (h *Host) SetStorageOffline(id string, off bool) error {
	changed, err := storage.New(h.DaemonCall()).SetOffline(id, off)
	if err != nil || !changed {
		return err
	}
	if err := h.WriteStat(h.Now()); err != nil || !off {
		return err
	}
	return h.dropStat("storage", h.Config().NodeName+"/"+id)
}

// Storages returns the host's storages, for the lab's faults.
func (h *Host) Storages() *storage.Storages { return storage.New(h.DaemonCall()) }

// Dump writes a backup of a VM into a folder, as vzdump does.
func (h *Host) Dump(vmid, dir string) error { return qm.New(h.DaemonCall()).Dump(vmid, dir) }

// RunBackupJobs runs the enabled backup jobs once for each of some consecutive nights. The last run is that many days ago.
func (h *Host) RunBackupJobs(nights, lastAgo int) error {
	for ago := lastAgo + nights - 1; ago >= lastAgo; ago-- {
		then := h.Node
		if ago > 0 {
			then = h.InThePast(time.Duration(ago) * 24 * time.Hour)
		}
		if err := qm.New(then.DaemonCall()).RunBackupJobs(); err != nil {
			return err
		}
	}
	return h.WriteStat(h.Now())
}

// Restore replaces or creates a VM from the backup in a folder, as qmrestore does.
func (h *Host) Restore(vmid, dir string) error {
	return qm.New(h.DaemonCall()).Restore(vmid, dir, map[string]string{"force": "1"})
}
