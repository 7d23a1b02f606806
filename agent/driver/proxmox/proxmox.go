// Package proxmox is the driver for Proxmox VE. It creates, starts, stops and destroys VMs with qm.
// It observes them without qm: from the host's files (package files), and through short connections
// to QEMU and the guest agent (package qemu). Package programs runs qm. Package args builds the
// argument lists, package parse parses the output, and package vmconfig judges a VM's configuration; all three are pure.
//
// The design follows from these behaviours of Proxmox:
//
//   - Exit codes are unreliable (a failed resize exits 0), so the driver checks the resulting
//     state.
//   - A killed create leaves a lock and a volume.
//   - qm destroy frees every volume that the configuration references. It also drops the VM's pool,
//     permissions and firewall file. The driver saves these first, and restores them after the next
//     create.
//   - A program waits ten seconds for a busy lock, and then fails.
//   - An empty /etc/pve means that pmxcfs is down, not that there are no VMs.
//
// # Ownership
//
// A VM is ours when its VMID, its uuid and the mark in its description all match (package mark).
//
// Before a create or destroy, the agent writes an intent: the identity, and the volumes that the
// VMID already had. If the program is killed, the intent determines which volumes may be freed by
// name. Without an open intent, only the volume of TryStorages is ever freed.
//
// Data disks are moved to a placeholder VM while their guest is recreated. The placeholder's mark has
// holder@GUEST as the guest name, so it can be found even if the controller's store is lost. A move is
// recorded first, and each call that changes a VM begins by finishing its interrupted moves.
//
// A template is one of our VMs with template@DIGEST in its mark. It is removed only when no
// configuration in the PVE cluster references its disk. An interrupted clone is ours only if our
// open intent names its VMID and template, and it has nothing but a lock or our own mark.
//
// A volume is anything that pvesm list shows as a disk image. Its owner is the VM that Proxmox
// derives from its folder or its name. Backups and the snapshot files of a volume chain are not
// volumes.
package proxmox

import (
	"log/slog"
	"sync"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	"github.com/homeiac/homelab/agent/driver/proxmox/qemu"
)

// Config locates the host's files and the driver's state.
type Config struct {
	// Root is the prefix of all the host's paths. It is "/" on a real host.
	Root string
	// Proc is the mount point of procfs. The default is "/proc".
	Proc string
	// State is the folder for the output of the programs that the driver runs. It is created on
	// demand, and must outlive the process.
	State string
	// Log gets one line for each program that the driver runs.
	Log *slog.Logger
}

// Driver is the Proxmox VE driver of one host.
type Driver struct {
	host     *files.Host
	qemu     *qemu.VMs
	programs *programs.Runner
	state    string
	space    recentSpace
	lvm      recentLVM
	// goneVolumes has a goneAnswer for the volumes of interrupted moves, by volume id.
	goneVolumes sync.Map

	mu             sync.Mutex
	vmLocks        map[int32]chan struct{} // allows one mutating call per VMID at a time
	observingSince time.Time               // start of the observation in progress, or zero

	execWait time.Duration // the constant execWait, except in tests
}

var (
	_ driver.Full = (*Driver)(nil)
)

// Timeouts and intervals.
const (
	// defaultDeadline is the timeout of a mutating call if the request sets none.
	defaultDeadline = 5 * time.Minute
	// pollInterval is the polling interval during a wait.
	pollInterval = 200 * time.Millisecond
	// progressInterval is the interval between progress messages about the same wait.
	progressInterval = 5 * time.Second
)

// New returns a driver. It does no I/O.
func New(c Config) *Driver {
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Root == "" {
		c.Root = "/"
	}
	if c.Proc == "" {
		c.Proc = "/proc"
	}
	host := files.New(c.Root, c.Proc)
	return &Driver{
		host: host, qemu: qemu.New(host), programs: programs.New(host, c.State, c.Log), state: c.State,
		vmLocks: map[int32]chan struct{}{}, execWait: execWait, space: recentSpace{semaphore: make(chan struct{}, 1)},
	}
}

// BeginShutdown starts the driver's shutdown. No new programs start, and waiting calls return, except those
// whose program is already running. It is idempotent.
func (d *Driver) BeginShutdown() { d.programs.BeginShutdown() }
