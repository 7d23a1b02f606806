// Package driver is the contract between an agent and the program that manages the VMs of its host. A driver runs as
// a plugin: a separate process that the agent calls over gRPC (hashicorp/go-plugin), and restarts when it exits. It
// does not deal with k3s, tokens, plans or SSH.
//
// The contract uses these terms:
//   - The identity of a VM is its VMID, its smbios1 uuid and the mark in its description. All three must match.
//   - A VM is half-built if its configuration holds only the lock of an unfinished create or destroy.
//   - The mutating calls are Create, Update, Start, Stop, Destroy, and those that Optional lists.
//   - A placeholder VM keeps the disks of another VM, and has no system. The guest name in its mark begins with "holder@".
package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Report receives the events of a mutating call: a CALL event for each program that ran, including failed attempts,
// and STEP_PROGRESS events while the call works or waits. The driver sets time, kind, phase, text, limit and call.
// The caller adds step, guest, host and run. Report is never nil. It is called in order, on the goroutine of the
// call.
type Report func(*homelabv1.Event)

// replay reports the events that a call has returned in its response.
func (r Report) replay(events []*homelabv1.Event) {
	for _, e := range events {
		r(e)
	}
}

// Driver manages the VMs of one host.
//
// Immediately before it changes anything, a mutating call compares the request's identity with the VM. If another VM
// has that VMID, the call is Refused. Calls are idempotent: if the work is already done, they succeed without
// repeating it. They judge success by the resulting state, never by an exit code. A second mutating call for a VMID
// waits for the first, up to its deadline.
//
// The request's deadline limits the whole call; zero means the driver's default. When the deadline passes or the
// context ends, the driver stops waiting, but does not kill a running program. A later call finds that program and
// waits for it.
//
// After SIGTERM, calls start no more programs. They wait only for a running program, and end other waits with
// Unavailable. The process is killed when no call is left, or after a timeout.
//
// Errors have a Kind; see Errorf. Below, Busy means ErrBusy, Refused means ErrRefused, and so on.
type Driver interface {
	// Observe lists the VMs of the host, without starting a process for each call. It reports unreadable values as
	// unknown, and fails only when ctx ends. With fresh it queries QEMU and the guest agents. Otherwise it may return
	// answers that are a few seconds old.
	Observe(ctx context.Context, fresh bool) (*driverv1.ObserveResponse, error)
	// Inspect returns one VM with its volumes on all storages. For an unused VMID it returns the power state absent, and
	// no error. It may start processes.
	Inspect(ctx context.Context, vmid int32) (*driverv1.InspectResponse, error)
	// Create creates the VM, or completes an existing one with the same identity. It is Refused before any change if the
	// VMID is taken, a storage is missing, inactive or too full, or the VM is half-built. If the request names a
	// template, the VM is a clone of it. The source must match the requested identity, be a template, and have no other
	// disk. A clone that was interrupted before it got its identity is half-built.
	Create(ctx context.Context, req *driverv1.CreateRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Update gives the VM the request's settings, with their values from the request's hardware. Without
	// settings it makes cores, memory and disks larger. What cannot be changed, or would shrink, is Refused
	// before any change. The address to set for an interface is Nic.address, never Nic.next_address.
	Update(ctx context.Context, req *driverv1.UpdateRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Start starts the VM, unless it runs. A missing VM is NotFound. A paused VM is Refused, unless resume is set. If it
	// pauses again at once, the error is Unavailable and includes QEMU's reason. A VM that Observe reports as
	// hibernated is woken. A stopped VM whose QEMU status is prelaunch is started without a wait for its backup.
	Start(ctx context.Context, req *driverv1.StartRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Stop stops the VM, and succeeds if it is stopped or missing. Without force it asks the guest to shut down: a
	// paused VM is Refused, and after a timeout the VM keeps running and the error is Unavailable. With force it cuts
	// the power, even during an earlier shutdown or if QEMU hangs. The latter takes Proxmox more than a minute.
	Stop(ctx context.Context, req *driverv1.StopRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Destroy removes the stopped VM and its own volumes, and succeeds if the VM is missing. It is Refused if the VM:
	//   - runs, is protected, is managed by HA, or has linked clones
	//   - has a volume or a slot that the request keeps, also in snapshots and pending changes
	//   - has a volume that another configuration references, or that is on an inactive storage
	//   - is a placeholder VM with any volume
	//   - has snapshots or pending changes, and named is not set
	//   - has an own volume or a snapshot that the request's loss lacks, if loss is set
	//   - is a template, and template is not set or a configuration in the cluster references its disk
	//
	// Only the destruction of a template frees a base volume. Unreferenced volumes stay, except with half_built.
	//
	// With half_built, a complete VM is Refused. The call removes a half-built VM, and the unreferenced volumes of its
	// VMID that are not in volumes_before, even if the VM is missing. With cloned_from, a clone that has the identity's
	// mark but another uuid also counts as half-built. The caller must rule out that a person has cloned one of our VMs.
	Destroy(ctx context.Context, req *driverv1.DestroyRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Exec runs a command through the guest agent, passes its arguments unchanged, and waits until it exits. A command
	// that fails returns its exit code, and no error. At the deadline the command keeps running, and the error is
	// Unavailable. Without a guest agent, Exec is Unsupported.
	//
	// With unmarked, the identity has no mark, and a VM that has one is Refused. A driver need not support that; hlctl import
	// then cannot look into VMs.
	Exec(ctx context.Context, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error)
}
