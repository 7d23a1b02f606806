package proxmox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// session holds the state of one mutating call.
type session struct {
	d      *Driver
	id     *homelabv1.Identity
	phase  string
	report driver.Report
	// from is the template that the VM is cloned from, or nil if it is not a clone.
	from *homelabv1.Identity
	// overrule is true if the call does not wait for a shutdown in progress.
	overrule bool
	// wakes is true if the call waits neither for the lock of a hibernated VM, nor for a backup, unless that has locked a VM
	// without a process.
	wakes bool
	// discards is true if a restored VM is to be removed, whether it is complete or not.
	discards bool
}

// changeVM runs a mutating call with its deadline, while holding the lock on its VMID.
func (d *Driver) changeVM(ctx context.Context, phase string, id *homelabv1.Identity, deadline time.Duration, report driver.Report,
	call func(context.Context, *session) (*homelabv1.VirtualMachine, error),
) (*homelabv1.VirtualMachine, error) {
	if err := vmconfig.CheckIdentity(id); err != nil {
		return nil, err
	}
	return d.withVMLocks(ctx, []int32{id.GetVmid()}, deadline, report, func(ctx context.Context) (*homelabv1.VirtualMachine, error) {
		return call(ctx, &session{d: d, id: id, phase: phase, report: report})
	})
}

// vmRequest is a request that changes one VM.
type vmRequest interface {
	GetIdentity() *homelabv1.Identity
	GetDeadline() *durationpb.Duration
}

// changeAndReadVM runs a mutating call like changeVM, and returns the VM as the call has left it.
func (d *Driver) changeAndReadVM(ctx context.Context, phase string, req vmRequest, report driver.Report,
	call func(context.Context, *session) error,
) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, phase, req.GetIdentity(), req.GetDeadline().AsDuration(), report,
		func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
			if err := call(ctx, s); err != nil {
				return nil, err
			}
			return d.readVM(ctx, s.id.GetVmid())
		})
}

// withVMLocks runs a call while no other call works on its VMIDs. It locks them in ascending order:
// otherwise two calls for the same two VMs could wait for each other forever. Before the call, it
// finishes the interrupted moves of their disks, so it locks the other VMs of those too.
func (d *Driver) withVMLocks(ctx context.Context, vmids []int32, deadline time.Duration, report driver.Report,
	call func(context.Context) (*homelabv1.VirtualMachine, error),
) (*homelabv1.VirtualMachine, error) {
	if deadline <= 0 {
		deadline = defaultDeadline
	}
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	ctx, leave := d.programs.WithShutdown(ctx)
	defer leave()

	open, err := d.openMoves(vmids...)
	if err != nil {
		return nil, err
	}
	locked := slices.Clone(vmids)
	for _, r := range open {
		locked = append(locked, r.From.VMID, r.To.VMID)
	}
	slices.Sort(locked)

	for _, vmid := range slices.Compact(locked) {
		d.mu.Lock()
		vmLock, ok := d.vmLocks[vmid]
		if !ok {
			vmLock = make(chan struct{}, 1)
			d.vmLocks[vmid] = vmLock
		}
		d.mu.Unlock()

		select {
		case vmLock <- struct{}{}:
			defer func() { <-vmLock }()
		case <-ctx.Done():
			if cause := context.Cause(ctx); errors.Is(cause, programs.ErrShuttingDown) {
				return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d was not changed: %w", vmid, cause)
			}
			return nil, errdefs.Errorf(errdefs.ErrBusy, "VM %d: the host agent is already working on it: %w", vmid, ctx.Err())
		}
	}

	if err := d.finishMoves(ctx, vmids, report); err != nil {
		return nil, err
	}
	return call(ctx)
}

// awaitIdle waits until no program works on the VM and its configuration is unlocked, and reports what
// it waits for. It ignores the lock of an interrupted create or clone, which is never released. At
// the deadline it returns ErrBusy.
func (s *session) awaitIdle(ctx context.Context) error {
	vmid := s.id.GetVmid()
	var told time.Time
	var why, toldWhy string
	var err error
	ended := wait.Until(ctx, pollInterval, wait.Forever, func() bool {
		if why, err = s.whyBusy(vmid); why == "" {
			return true
		}
		if why != toldWhy || time.Since(told) >= progressInterval {
			told = time.Now()
			toldWhy = why
			s.report(programs.Progress("waiting", fmt.Sprintf("waiting for VM %d: %s", vmid, why), timeLeft(ctx)))
		}
		return false
	})

	if !ended {
		return s.busyError(ctx, "VM %d: %s", vmid, why)
	}
	return err
}

// whyBusy names the program or the lock that awaitIdle waits for, or returns "".
func (s *session) whyBusy(vmid int32) (string, error) {
	if s.wakes && s.d.qemu.IsOpenForBackup(vmid) {
		return "", nil
	}

	who, err := s.d.programs.Worker(vmid)
	if err != nil {
		return "", err
	}
	if overruled := (s.overrule && who.Shutdown) || (s.wakes && who.Backup); who.Text != "" && !overruled {
		return who.Text, nil
	}

	c, err := s.d.host.Config(vmid)
	switch {
	case errors.Is(err, errdefs.ErrNotFound):
	case err != nil:
		return "", err
	case c.Lock() == parse.HibernationLock && s.wakes:
	case c.Lock() != "" && !s.isHalfBuilt(c):
		return fmt.Sprintf("it is locked (%s)", c.Lock()), nil
	}
	return "", nil
}

// busyError returns the error for a wait that was cut short by its deadline, its caller, or the agent's
// shutdown.
func (s *session) busyError(ctx context.Context, format string, a ...any) error {
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, programs.ErrShuttingDown):
		return errdefs.Errorf(errdefs.ErrUnavailable, format+": %w", append(a, cause)...)
	case errors.Is(cause, context.Canceled):
		return fmt.Errorf(format+": %w", append(a, cause)...)
	}
	return errdefs.Errorf(errdefs.ErrBusy, format+" (timed out)", a...)
}

func timeLeft(ctx context.Context) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return time.Until(end)
	}
	return 0
}

// attempt waits until the VM is idle, runs a mutating program, and retries if a lock was busy.
// Before each try, next reads the VM's state and builds the call. attempt stops if next returns an
// error, or no call because nothing is left to do.
func (s *session) attempt(ctx context.Context, next func() (*args.Call, error)) (programs.Output, error) {
	for {
		if err := s.awaitIdle(ctx); err != nil {
			return programs.Output{}, err
		}
		call, err := next()
		if call == nil || err != nil {
			return programs.Output{}, err
		}

		out, err := s.runAndBlank(ctx, *call)
		if !isLockFailure(out, err) {
			return out, err
		}

		why := out.Reason()
		s.report(programs.Progress("waiting", fmt.Sprintf("waiting for VM %d: %s", s.id.GetVmid(), why), timeLeft(ctx)))
		if !sleep.For(ctx, pollInterval) {
			return out, s.busyError(ctx, "%s: %s", call.Command(), why)
		}
	}
}

// isLockFailure reports whether a program failed to get a lock. A resize prints that error but exits
// with 0.
func isLockFailure(out programs.Output, err error) bool {
	if err != nil {
		return errors.Is(err, errdefs.ErrBusy)
	}
	return out.Stderr != "" && parse.Kind("", out.Stderr) == errdefs.ErrBusy
}

// attemptOnce is like attempt but tries only once, for callers that must read the VM again before
// they retry.
func (s *session) attemptOnce(ctx context.Context, next func() (*args.Call, error)) error {
	if err := s.awaitIdle(ctx); err != nil {
		return err
	}
	call, err := next()
	if call == nil || err != nil {
		return err
	}
	_, err = s.d.programs.Run(ctx, *call, nil, s.report)
	return err
}

// isHalfBuilt reports whether a configuration is that of a half-built VM, or of this session's unfinished clone.
func (s *session) isHalfBuilt(c *parse.Config) bool {
	return c.HalfBuilt() || (s.from != nil && vmconfig.IsHalfCloned(s.id, c)) || (s.discards && vmconfig.IsDiscardable(s.id, c))
}

// ownConfig reads the VM's current configuration, and returns an error unless the VM is complete and
// ours.
func (s *session) ownConfig() (*parse.Config, error) {
	c, err := s.d.host.Config(s.id.GetVmid())
	if err != nil {
		return nil, err
	}
	if s.isHalfBuilt(c) {
		return nil, vmconfig.HalfBuiltError(s.id.GetVmid())
	}
	return c, vmconfig.CheckOurs(s.id, c)
}

// readChangeableConfig is like ownConfig, but also refuses an HA-managed VM, a protected VM and a template.
func (s *session) readChangeableConfig() (*parse.Config, error) {
	c, err := s.ownConfig()
	if err != nil {
		return nil, err
	}
	return c, s.checkUnprotected(c)
}

// checkUnprotected refuses a VM that Proxmox HA manages, a VM whose protection is on, and a template.
func (s *session) checkUnprotected(c *parse.Config) error {
	vmid := s.id.GetVmid()
	ha, err := s.d.host.HAManaged()
	switch {
	case err != nil:
		return err
	case ha[vmid] == parse.ManagedByHA:
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is not changed, because Proxmox HA manages it (to remove it from HA: ha-manager remove vm:%d)", vmid, vmid)
	}
	return vmconfig.CheckUnprotected(vmid, c)
}

// progressf reports what the call does now, and how much time it has left.
func (s *session) progressf(ctx context.Context, format string, a ...any) {
	s.report(programs.Progress(s.phase, fmt.Sprintf(format, a...), timeLeft(ctx)))
}

// discardEvent is the driver.Report of calls that report nothing.
func discardEvent(*homelabv1.Event) {}
