package guest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/agent/step"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
)

// Finder finds the VMs of guests on this host, and opens shells in the guests.
type Finder struct {
	// Driver lists the VMs, and runs commands through their guest agents.
	Driver interface {
		Execer
		Observe(ctx context.Context, fresh bool) (*driverv1.ObserveResponse, error)
	}
	Keys    *Keys
	SSHPort int // the guests' SSH port
	// Interceptor is nil outside tests.
	Interceptor Interceptor
}

// Target returns a guest's SSH addresses and expected host keys. The keys are those that the controller has recorded,
// and those that this agent generated for the VM: a guest that has moved takes such a key if it first boots here.
func (f *Finder) Target(want *homelabv1.GuestWant, vm *homelabv1.VirtualMachine) (Target, error) {
	t := Target{
		User: want.GetUser(), Addresses: CandidateAddresses(want, vm.GetAddresses()), Port: f.SSHPort,
		HostKeys: slices.Clone(want.GetHostKeys()), Key: f.Keys.Agent(), interceptor: f.Interceptor,
	}
	if f.Interceptor != nil {
		t.Dial = f.Interceptor.Dial
	}

	id := want.GetIdentity()
	createdAs := mark.OwnSnippet(vm.GetSnippets(), id.GetFleet(), id.GetGeneration()).Guest
	for _, name := range slices.Compact([]string{id.GetGuest(), cmp.Or(createdAs, id.GetGuest())}) {
		key, ok, err := f.Keys.HostKey(id.GetFleet(), name, cmp.Or(want.GetDiskGeneration(), id.GetGeneration()))
		if err != nil && len(t.HostKeys) == 0 {
			return t, err
		}
		if ok && !slices.Contains(t.HostKeys, key.Public) {
			t.HostKeys = append(t.HostKeys, key.Public)
		}
	}
	return t, nil
}

// VM returns the guest's VM from the driver. It returns ErrUnavailable if the VMs cannot be listed,
// ErrNotFound if no VM has the VMID, and ErrRefused if another VM has it.
func (f *Finder) VM(ctx context.Context, id *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	return f.findOwnVM(ctx, id, false)
}

// VMNow is like VM but queries QEMU afresh, for changes that depend on the VM's power state.
func (f *Finder) VMNow(ctx context.Context, id *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	return f.findOwnVM(ctx, id, true)
}

func (f *Finder) findOwnVM(ctx context.Context, id *homelabv1.Identity, fresh bool) (*homelabv1.VirtualMachine, error) {
	vm, _, err := f.find(ctx, id.GetVmid(), fresh)
	switch {
	case err != nil:
		return nil, err
	case vm == nil:
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d on this host", id.GetVmid())
	}
	return vm, CheckIdentity(vm, id)
}

// FindAnyVM returns the VM with that VMID on this host, whether it is ours or not, or nil. It queries QEMU
// afresh.
func (f *Finder) FindAnyVM(ctx context.Context, vmid int32) (*homelabv1.VirtualMachine, *driverv1.ObserveResponse, error) {
	return f.find(ctx, vmid, true)
}

func (f *Finder) find(ctx context.Context, vmid int32, fresh bool) (*homelabv1.VirtualMachine, *driverv1.ObserveResponse, error) {
	seen, err := f.Driver.Observe(ctx, fresh)
	if err != nil {
		return nil, nil, err
	}
	if !fact.IsYes(seen.GetVmsKnown()) {
		return nil, nil, errdefs.Errorf(errdefs.ErrUnavailable, "the VMs of this host cannot be listed: %s", seen.GetVmsKnown().GetReason())
	}
	for _, vm := range seen.GetVms() {
		if vm.GetVmid() == vmid {
			return vm, seen, nil
		}
	}
	return nil, seen, nil
}

// Open opens a shell in a guest that runs on this host. It returns ErrDenied if another machine
// answers. Within a step, the shell waits for a guest that stalls.
func (f *Finder) Open(ctx context.Context, want *homelabv1.GuestWant) (*Shell, error) {
	vm, err := f.VM(ctx, want.GetIdentity())
	if err != nil {
		return nil, err
	}
	if IsOff(vm) {
		return nil, notRunningError(want.GetIdentity(), vm)
	}

	t, err := f.Target(want, vm)
	if err != nil {
		return nil, err
	}
	if step.IsStepContext(ctx) {
		t.HandshakeTimeout = SlowHandshakeTimeout
		t.OnUnreachable = func(unreachableFor time.Duration) error {
			return f.checkStillReachable(ctx, want.GetIdentity(), unreachableFor)
		}
	}

	sh, err := Open(ctx, t, f.Agent(vm), want.GetIdentity(), Identity{Hostname: Hostname(want), MachineID: want.GetMachineId()})
	if err != nil {
		return nil, fmt.Errorf("guest %s: %w", want.GetIdentity().GetGuest(), err)
	}
	return sh, nil
}

// checkStillReachable returns an error if a step must stop waiting for its command in a guest. An abandoned command may keep
// running in the guest, beside the next attempt.
func (f *Finder) checkStillReachable(ctx context.Context, id *homelabv1.Identity, unreachableFor time.Duration) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTimeout) // a shell outlasts the context of Open
	defer cancel()

	if vm, err := f.VM(ctx, id); err == nil && vm.GetPower() == homelabv1.Power_POWER_STOPPED {
		return notRunningError(id, vm)
	}
	if unreachableFor >= wait.UnreachableTimeout {
		return step.Timeoutf("guest %s has not responded for %s", id.GetGuest(), human.Span(wait.UnreachableTimeout))
	}
	step.ReportWait(ctx, "waiting for "+id.GetGuest()+" to respond")
	return nil
}

func notRunningError(id *homelabv1.Identity, vm *homelabv1.VirtualMachine) error {
	return errdefs.Errorf(errdefs.ErrUnavailable, "guest %s is %s; %v", id.GetGuest(), PowerText(vm), remediation.Start.To("to start it", id.GetGuest()))
}

// Agent returns the VM's guest agent, or nil if it has not answered the driver's ping. Each command
// starts a process on the host, which would wait seconds for an unreachable agent.
func (f *Finder) Agent(vm *homelabv1.VirtualMachine) Execer {
	if fact.IsYes(vm.GetGuestAgent()) {
		return f.Driver
	}
	return nil
}

// CheckVMIDFree returns an error if any VM or container in the PVE cluster uses the VMID. Call it when
// this host has no such VM.
func CheckVMIDFree(seen *driverv1.ObserveResponse, vmid int32) error {
	if !fact.IsYes(seen.GetClusterVmidsKnown()) {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the VMIDs of the PVE cluster cannot be listed: %s", seen.GetClusterVmidsKnown().GetReason())
	}
	for _, c := range seen.GetClusterVmids() {
		if c.GetVmid() == vmid {
			return errdefs.Errorf(errdefs.ErrRefused, "VMID %d is in use on host %s (%s), so it is not changed", vmid, c.GetNode(), c.GetType())
		}
	}
	return nil
}

// CheckIdentity returns an error unless a VM has the mark and the uuid of the identity. A
// clone has the same mark and another uuid.
func CheckIdentity(vm *homelabv1.VirtualMachine, id *homelabv1.Identity) error {
	switch {
	case id.GetUuid() == "" || id.GetMark() == "":
		return errdefs.Errorf(errdefs.ErrInvalid, "guest %s: the request names no uuid or mark", id.GetGuest())
	case fact.IsNo(vm.GetReadable()) || fact.IsUnknown(vm.GetReadable()):
		return errdefs.Errorf(errdefs.ErrUnavailable, "the configuration of VM %d cannot be read: %s", vm.GetVmid(), vm.GetReadable().GetReason())
	case vm.GetMark() != id.GetMark() || vm.GetUuid() != id.GetUuid():
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d (%s) is not guest %s: its uuid or ownership marker differs, so it is not changed",
			vm.GetVmid(), vm.GetName(), id.GetGuest())
	}
	return nil
}

// IsOff reports whether a VM is known not to run. It is false if QEMU did not answer in time, which
// happens on a busy host.
func IsOff(vm *homelabv1.VirtualMachine) bool {
	return vm.GetPower() != homelabv1.Power_POWER_RUNNING && vm.GetPower() != homelabv1.Power_POWER_UNSPECIFIED
}

// PowerText formats a VM's power state and its reason for a message.
func PowerText(vm *homelabv1.VirtualMachine) string {
	text := "in an unknown state"
	switch vm.GetPower() {
	case homelabv1.Power_POWER_RUNNING:
		text = "running"
	case homelabv1.Power_POWER_STOPPED:
		text = "stopped"
	case homelabv1.Power_POWER_PAUSED:
		text = "paused"
	case homelabv1.Power_POWER_ABSENT:
		text = "absent"
	}
	if r := vm.GetPowerReason(); r != "" {
		text += " (" + r + ")"
	}
	return text
}
