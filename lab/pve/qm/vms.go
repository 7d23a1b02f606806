// Package qm simulates the program qm: the VMs of a node, from their configuration files
// to the processes that run them. A guest itself is another program: qm start executes the
// host's usr/bin/kvm and talks to it through its sockets, as the real qm does.
package qm

import (
	"maps"
	"os"
	"slices"

	"github.com/homeiac/homelab/lab/pve/cluster"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
	"github.com/homeiac/homelab/lab/pve/storage"
)

// VMs are the VMs of a host, as one call of a program handles them.
type VMs struct {
	*storage.Storages
}

// New returns the VMs for a call.
func New(c *node.Call) *VMs { return &VMs{storage.New(c)} }

// Commands returns those of qm that the lab simulates, by name.
func (r *VMs) Commands() map[string]func(schema.Params) error {
	return map[string]func(schema.Params) error{
		"create": r.create, "set": r.set, "config": r.config, "pending": r.pending, "destroy": r.destroy, "clone": r.clone, "template": r.template,
		"start": r.start, "stop": r.stop, "shutdown": r.shutdown, "reboot": r.reboot, "reset": r.reset, "suspend": r.suspend, "resume": r.resume,
		"list": r.list, "status": r.status, "unlock": r.unlock, "wait": r.waitStopped, "showcmd": r.showcmd, "migrate": r.migrate,
		"cloudinit dump": r.cloudInitDump, "cloudinit pending": r.cloudInitPending, "cloudinit update": r.cloudInitUpdate,
		"disk resize": r.resize, "disk import": r.importDisk, "disk unlink": r.unlink, "disk move": r.move, "disk rescan": r.rescan,
		"snapshot": r.snapshot, "delsnapshot": r.delSnapshot, "rollback": r.rollback, "listsnapshot": r.listSnapshots,
		"guest cmd": r.guestCmd, "guest exec": r.guestExec, "guest exec-status": r.guestExecStatus, "guest passwd": r.guestPasswd,
		"sendkey": r.sendKey, "monitor": r.hmp, "terminal": r.terminal, "vncproxy": r.vncProxy,
	}
}

// Verbs returns the commands of qm, for checking the name of one.
func Verbs() []string { return slices.Sorted(maps.Keys(New(nil).Commands())) }

// runTask runs work as a task of a VM.
func (r *VMs) runTask(typ, vmid string, work func(*VMs) error) error {
	return r.Call.RunAsTask(typ, vmid, func(t *node.Call) error { return work(New(t)) })
}

// runLockedTask runs work as a task that holds the VM's lock file.
func (r *VMs) runLockedTask(typ, vmid string, work func(*VMs) error) error {
	return r.runTask(typ, vmid, func(t *VMs) error {
		return t.WithLock(vmid, func() error { return work(t) })
	})
}

// runQuietly drops the output of work: a rebooted VM is started by qmeventd.
func (r *VMs) runQuietly(work func(*VMs) error) error {
	return r.Call.WithoutOutput(func(q *node.Call) error { return work(New(q)) })
}

// haRequest hands the start or stop of a VM that HA manages to HA: done says
// that it was one. The lab has no HA manager: what a request asks for is done at once.
func (r *VMs) haRequest(what, vmid string, do func(*VMs) error) (done bool, err error) {
	managed, _, err := cluster.HAManaged(r.Node, vmid)
	withHost := os.Getenv("HL_LAB_HAND") == "pve-guests" // a reboot freezes the resource, and keeps its state
	if err != nil || !managed || r.InTask || withHost {
		return false, err
	}
	return true, r.runTask("ha"+what, vmid, func(t *VMs) error {
		t.Printf("Requesting HA %s for VM %s\n", what, vmid)
		if err := cluster.SetHA(t.Node, vmid, map[string]string{"start": "started", "stop": "stopped"}[what]); err != nil {
			return err
		}
		return t.runQuietly(func(q *VMs) error { return q.WithLock(vmid, func() error { return do(q) }) })
	})
}
