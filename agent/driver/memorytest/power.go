package memorytest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Start implements driver.Driver.
func (d *hostDriver) Start(ctx context.Context, req *driverv1.StartRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, targetOf("starting", req), report, func(ctx context.Context, s *session) error {
		s.starts = true
		v, err := s.awaitOwnVM(ctx)
		switch {
		case err != nil:
			return err
		case v.isQEMUSilent():
			return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: QEMU does not report its state", v.VMID)
		case v.State == Running:
			return nil
		case v.State == Paused && !req.GetResume():
			return errdefs.Errorf(errdefs.ErrRefused, "VM %d is paused: QEMU says paused (qm resume %[1]d)", v.VMID)
		}
		if err := vmconfig.CheckUnprotected(v.VMID, v.config); err != nil {
			return err
		}

		start := func(*task) error { return s.host.start(v, ByProduct) }
		if v.State == Paused {
			return s.runAfterDelay(ctx, resumeTask, args.Resume(v.VMID), start)
		}
		return s.runAfterDelay(ctx, startTask, args.Start(v.VMID), start)
	})
}

func (v *VM) isQEMUSilent() bool { return v.Fault == QEMUHangs || v.Fault == ProcessUnknown }

// checkQEMUAnswers returns Proxmox's error for a command that QEMU does not take.
func (v *VM) checkQEMUAnswers(command string) error {
	switch {
	case v.State == Stopped:
		return fmt.Errorf("VM %d is not running", v.VMID)
	case v.isQEMUSilent():
		return fmt.Errorf("VM %d qmp command '%s' failed - got timeout", v.VMID, command)
	}
	return nil
}

// Stop implements driver.Driver.
func (d *hostDriver) Stop(ctx context.Context, req *driverv1.StopRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, targetOf("stopping", req), report, func(ctx context.Context, s *session) error {
		s.overrules = req.GetForce()
		v, err := s.awaitOwnVM(ctx)
		if err != nil || v.State == Stopped {
			return ignoreNotFound(err)
		}
		if err := vmconfig.CheckUnprotected(v.VMID, v.config); err != nil {
			return err
		}

		if !req.GetForce() {
			return s.shutDown(ctx, v)
		}
		s.host.interruptTasks(shutdownTask, v.VMID)
		return s.runAfterDelay(ctx, stopTask, args.Stop(v.VMID), func(*task) error {
			s.host.stop(v, ByProduct, "power off")
			return nil
		})
	})
}

func (s *session) shutDown(ctx context.Context, v *VM) error {
	if v.State == Paused {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is paused and cannot shut down (to force it off: qm stop %[1]d)", v.VMID)
	}

	timeout := max(timeLeft(ctx)-5*time.Second, time.Second)
	err := s.run(ctx, shutdownTask, args.Shutdown(v.VMID, int(timeout/time.Second)), func(t *task) error { return t.shutDown(v, timeout) })
	if err != nil && v.State != Stopped {
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d did not shut down and is still running: %w (to force it off: qm stop %[1]d)", v.VMID, err)
	}
	return err
}

// shutDown waits until the guest has shut down, or until the timeout.
func (t *task) shutDown(v *VM, timeout time.Duration) error {
	if v.isQEMUSilent() {
		return v.checkQEMUAnswers("system_powerdown")
	}

	takes := t.host.site.Timing.Shutdown
	timesOut := v.Fault == IgnoresShutdown || takes > timeout
	if timesOut && takes > 0 {
		takes = timeout
	}
	if err := t.awaitAtMost(takes, func() bool { return v.State == Stopped }); err != nil {
		return err
	}

	if timesOut && v.State != Stopped {
		return errors.New("VM quit/powerdown failed - got timeout")
	}
	t.host.stop(v, t.by, "shut down")
	return nil
}

// Reset implements driver.Optional.
func (d *hostDriver) Reset(ctx context.Context, req *driverv1.ResetRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, targetOf("resetting", req), report, func(ctx context.Context, s *session) error {
		v, err := s.awaitChangeableVM(ctx)
		if err != nil {
			return err
		}
		if v.State == Stopped {
			return errdefs.Errorf(errdefs.ErrRefused, "VM %d is stopped, so it cannot be reset (qm start %[1]d)", v.VMID)
		}

		return s.runAfterDelay(ctx, resetTask, args.Reset(v.VMID), func(*task) error {
			if err := v.checkQEMUAnswers("system_reset"); err != nil {
				return err
			}
			v.Fault = NoFault
			v.Started = time.Now()
			if v.State == Running {
				s.host.notifyVM(VMStarted, ByProduct, v, "reset")
			}
			return nil
		})
	})
}

// Exec implements driver.Driver with Site.Exec.
func (d *hostDriver) Exec(_ context.Context, req *driverv1.ExecRequest) (resp *driverv1.ExecResponse, err error) {
	id := req.GetIdentity()
	unmarked := req.GetUnmarked() && id.GetMark() == "" && id.GetUuid() != ""
	if err := vmconfig.CheckIdentity(id); err != nil && !unmarked {
		return nil, err
	}
	if len(req.GetArgv()) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "no command")
	}

	err = d.withSession(discardEvent, func(s *session) error {
		site := s.host.site
		exec := site.Exec
		v, err := s.findOwnVM(id)
		switch {
		case err != nil:
			return err
		case !v.hasAgent:
			return errdefs.Errorf(errdefs.ErrUnsupported, "VM %d has no guest agent configured", v.VMID)
		case v.State != Running || !v.GuestAgent || exec == nil:
			return errdefs.Errorf(errdefs.ErrUnavailable, "qm guest exec %d: QEMU guest agent is not running", v.VMID)
		}

		site.runUnlocked(func() { resp, err = exec(v, req) })
		return err
	})
	return resp, err
}
