package memorytest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// defaultDeadline is the timeout of a mutating call if the request sets none.
const defaultDeadline = 5 * time.Minute

// hostDriver is the driver of one agent process.
type hostDriver struct {
	driver.Unimplemented

	host    *Host
	boot    int            // the boot of the host in which it lives
	working map[int32]bool // the VMIDs with a mutating call
}

// NewDriver returns a driver for a host that is on. It has every method but CopyTemplate. After PowerOff, all its calls are Unavailable.
func (h *Host) NewDriver() driver.Full {
	return &hostDriver{host: h, boot: h.boots, working: map[int32]bool{}}
}

func (d *hostDriver) isAlive() bool { return d.host.On && d.host.boots == d.boot }

var (
	errDead       = errdefs.Errorf(errdefs.ErrUnavailable, "the host is off")
	errUnreadable = errdefs.Errorf(errdefs.ErrUnavailable, "/etc/pve is empty: pve-cluster is not running (systemctl status pve-cluster)")
)

func (d *hostDriver) checkReadable() error {
	switch {
	case !d.isAlive():
		return errDead
	case d.host.Unreadable:
		return errUnreadable
	}
	return nil
}

// session is one call of the driver. It holds the site's mutex, except while it waits or reports.
type session struct {
	d      *hostDriver
	host   *Host
	report driver.Report
	id     *homelabv1.Identity
	phase  string

	clones    bool // an unfinished clone counts as half-built
	discards  bool // a restored VM counts as half-built
	overrules bool // the call does not wait for a shutdown
	starts    bool // the call does not wait for the backup of a VM that has a process
}

// withSession runs a call that names no VM, or that takes no lock on its VM.
func (d *hostDriver) withSession(report driver.Report, call func(*session) error) error {
	d.host.site.Lock()
	defer d.host.site.Unlock()
	if err := d.checkReadable(); err != nil {
		return err
	}
	return call(&session{d: d, host: d.host, report: report})
}

func discardEvent(*homelabv1.Event) {}

// target says what a mutating call changes.
type target struct {
	phase    string
	id       *homelabv1.Identity
	other    *homelabv1.Identity // a second VM, or nil
	deadline time.Duration
}

// vmRequest is a request that changes one VM.
type vmRequest interface {
	GetIdentity() *homelabv1.Identity
	GetDeadline() *durationpb.Duration
}

func targetOf(phase string, req vmRequest) target {
	return target{phase: phase, id: req.GetIdentity(), deadline: req.GetDeadline().AsDuration()}
}

// changeVM runs a mutating call with its deadline, while no other call works on its VMs. It returns the VM as the call has left it.
func (d *hostDriver) changeVM(ctx context.Context, t target, report driver.Report, call func(context.Context, *session) error,
) (vm *homelabv1.VirtualMachine, err error) {
	if err := vmconfig.CheckIdentity(t.id); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(max(t.deadline, 0), defaultDeadline))
	defer cancel()

	err = d.withSession(report, func(s *session) error {
		s.id = t.id
		s.phase = t.phase
		unlock, err := d.lockVMs(ctx, t.id.GetVmid(), cmp.Or(t.other, t.id).GetVmid())
		if err != nil {
			return err
		}
		defer unlock()

		if err := call(ctx, s); err != nil {
			return err
		}
		vm = d.host.describeVM(t.id.GetVmid())
		return nil
	})
	return vm, err
}

func (d *hostDriver) lockVMs(ctx context.Context, vmids ...int32) (unlock func(), err error) {
	site := d.host.site
	areFree := func() bool { return !slices.ContainsFunc(vmids, func(vmid int32) bool { return d.working[vmid] }) }
	if !site.await(ctx, areFree) {
		return nil, errdefs.Errorf(errdefs.ErrBusy, "VM %d: the host agent is already working on it: %w", vmids[0], ctx.Err())
	}

	for _, vmid := range vmids {
		d.working[vmid] = true
	}
	return func() {
		for _, vmid := range vmids {
			delete(d.working, vmid)
		}
		site.wake()
	}, nil
}

// send reports an event. The site may change meanwhile.
func (s *session) send(e *homelabv1.Event) {
	s.host.site.runUnlocked(func() { s.report(e) })
}

func timeLeft(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return time.Until(end)
	}
	return 0
}

// awaitIdle waits until neither the session's VM nor the others have a task or a lock. It ignores the lock of a half-built VM.
func (s *session) awaitIdle(ctx context.Context, others ...int32) error {
	whyBusy := func() string {
		why := s.whyBusy(s.id.GetVmid())
		for _, vmid := range others {
			why = cmp.Or(why, s.whyBusy(vmid))
		}
		return why
	}

	for {
		why := whyBusy()
		if err := s.d.checkReadable(); err != nil || why == "" {
			return err
		}

		s.send(programs.Progress("waiting", "waiting for "+why, timeLeft(ctx)))
		switch {
		case s.host.site.await(ctx, func() bool { return !s.d.isAlive() || whyBusy() != why }):
		case errors.Is(ctx.Err(), context.Canceled):
			return fmt.Errorf("%s: %w", why, ctx.Err())
		default:
			return errdefs.Errorf(errdefs.ErrBusy, "%s (timed out)", why)
		}
	}
}

func (s *session) whyBusy(vmid int32) string {
	v := s.host.VMs[vmid]
	if s.starts && v != nil && v.isOpenForBackup() {
		return ""
	}

	for _, t := range s.host.tasksOf(vmid) {
		if overruled := (s.overrules && t.kind == shutdownTask) || (s.starts && t.kind == backupTask); !overruled {
			return fmt.Sprintf("VM %d: a Proxmox task is running (%s)", vmid, t.kind)
		}
	}
	if v != nil && v.Lock != "" && !s.isHalfBuilt(v) {
		return fmt.Sprintf("VM %d: it is locked (%s)", vmid, v.Lock)
	}
	return ""
}

func (s *session) isHalfBuilt(v *VM) bool {
	c := v.config
	return c.HalfBuilt() || (s.clones && vmconfig.IsHalfCloned(s.id, c)) || (s.discards && vmconfig.IsDiscardable(s.id, c))
}

func (h *Host) findVM(vmid int32) (*VM, error) {
	if v := h.VMs[vmid]; v != nil {
		return v, nil
	}
	return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d on this host", vmid)
}

// findOwnVM returns an error unless the VM is complete and has the identity.
func (s *session) findOwnVM(id *homelabv1.Identity) (*VM, error) {
	v, err := s.host.findVM(id.GetVmid())
	if err != nil {
		return nil, err
	}
	if s.isHalfBuilt(v) {
		return nil, vmconfig.HalfBuiltError(v.VMID)
	}
	return v, vmconfig.CheckOurs(id, v.config)
}

// awaitOwnVM waits until the session's VM is idle, and then returns it like findOwnVM.
func (s *session) awaitOwnVM(ctx context.Context) (*VM, error) {
	if err := s.awaitIdle(ctx); err != nil {
		return nil, err
	}
	return s.findOwnVM(s.id)
}

// awaitChangeableVM is like awaitOwnVM, but also refuses a protected VM and a template.
func (s *session) awaitChangeableVM(ctx context.Context) (*VM, error) {
	v, err := s.awaitOwnVM(ctx)
	if err != nil {
		return nil, err
	}
	return v, vmconfig.CheckUnprotected(v.VMID, v.config)
}

func ignoreNotFound(err error) error {
	if errors.Is(err, errdefs.ErrNotFound) {
		return nil
	}
	return err
}

// run runs a command as a task, and waits for it. If ctx ends first, the task continues, unless the call is Abortable. The task makes
// its VMs busy before the mutex is released, so what the caller has checked stays true, unless a VM crashes.
func (s *session) run(ctx context.Context, kind taskType, call args.Call, work func(*task) error) error {
	if !s.d.isAlive() {
		return errDead
	}
	if ctx.Err() != nil {
		return errdefs.Errorf(errdefs.ErrUnavailable, "%s was not started: %w", call.Command(), context.Cause(ctx))
	}

	began := time.Now()
	t := s.host.beginTask(kind, ByProduct, call.VMIDs()...)
	t.command = call.Command()
	if err := s.launch(ctx, t, work); err != nil {
		return commandError(t, err)
	}

	site := s.host.site
	hasEnded := func() bool { return t.ended }
	if !site.await(ctx, hasEnded) && call.Abortable {
		t.interrupt()
		site.await(context.WithoutCancel(ctx), hasEnded)
	}

	err := commandError(t, t.err)
	if !t.ended {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "%s is still running: %w", t.command, ctx.Err())
	}
	s.send(callEvent(call, time.Since(began), err))
	if err != nil {
		return err
	}
	return cmp.Or(commandError(t, t.pass(AfterCommand)), s.d.checkReadable())
}

// launch announces a task and starts it. It removes the task if it does not get that far.
func (s *session) launch(ctx context.Context, t *task, work func(*task) error) error {
	started := false
	defer func() {
		if !started {
			t.remove()
		}
	}()

	s.send(programs.Progress(s.phase, "running "+t.command, timeLeft(ctx)))
	if err := cmp.Or(t.pass(BeforeCommand), t.checkAlive()); err != nil {
		return err
	}

	s.host.site.notify(Change{Kind: CallBegins, By: ByProduct, Host: s.host, VM: s.host.VMs[s.id.GetVmid()], Text: t.command})
	t.start(work)
	started = true
	return nil
}

// runAfterDelay runs a command that first takes its time, and then does all its work at once.
func (s *session) runAfterDelay(ctx context.Context, kind taskType, call args.Call, work func(*task) error) error {
	return s.run(ctx, kind, call, func(t *task) error {
		if err := t.takeTime(); err != nil {
			return err
		}
		return work(t)
	})
}

// runWithQuorum is runAfterDelay for a command that writes to /etc/pve.
func (s *session) runWithQuorum(ctx context.Context, kind taskType, call args.Call, work func(*task) error) error {
	return s.runAfterDelay(ctx, kind, call, func(t *task) error {
		if err := s.host.checkQuorum(); err != nil {
			return err
		}
		return work(t)
	})
}

// runSet runs a call of qm set, or nothing if the call is nil.
func (s *session) runSet(ctx context.Context, v *VM, call *args.Call) error {
	if call == nil {
		return nil
	}
	return s.runWithQuorum(ctx, configTask, *call, func(*task) error {
		if err := s.host.setOptions(v, call.Values()); err != nil {
			return err
		}
		s.host.site.notify(Change{Kind: VMChanged, By: ByProduct, Host: s.host, VM: v, Text: fmt.Sprint("set ", v.VMID, " ", call.Keys())})
		return nil
	})
}

// commandError gives the failure of a task the kind that the real driver derives from Proxmox's message.
func commandError(t *task, err error) error {
	if injected, ok := errors.AsType[boundaryError](err); ok {
		return injected.error
	}
	switch {
	case err == nil, errdefs.KindOf(err) != "":
		return err
	case t.killed:
		return errDead
	}

	if kind := parse.Kind("", err.Error()); kind != "" {
		return errdefs.Errorf(kind, "%s: %w", t.command, err)
	}
	return fmt.Errorf("%s: %w", t.command, err)
}

func callEvent(call args.Call, took time.Duration, err error) *homelabv1.Event {
	ran := &homelabv1.Call{Program: call.Program, Args: call.Masked(), Took: durationpb.New(took), Mutating: call.IsMutating()}
	if err != nil {
		ran.Exit = 255
		ran.Error = err.Error()
	}
	return &homelabv1.Event{Time: timestamppb.Now(), Kind: homelabv1.EventKind_EVENT_KIND_CALL, Call: ran}
}
