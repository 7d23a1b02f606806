package proxmox

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/qemu"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/wait"
)

const (
	// powerTimeout is how long to wait for the VM's new state after a start or stop. powerTimeoutAfterFailure
	// applies instead if qm reported an error.
	powerTimeout             = 10 * time.Second
	powerTimeoutAfterFailure = time.Second
	// steadyFor is how long a resumed VM must keep running.
	steadyFor = time.Second
)

// Start implements driver.Driver. It resumes a paused VM only if the request asks for it, because
// the driver cannot judge why the VM was paused (an I/O error, or a user).
func (d *Driver) Start(ctx context.Context, req *driverv1.StartRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, "starting", req.GetIdentity(), req.GetDeadline().AsDuration(), report,
		func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
			s.wakes = true
			if err := s.start(ctx, req.GetResume()); err != nil {
				return nil, err
			}
			return d.waitForKnownState(ctx, s.id.GetVmid())
		})
}

func (s *session) start(ctx context.Context, resume bool) error {
	vmid := s.id.GetVmid()
	var ran args.Call
	var paused string
	out, err := s.attempt(ctx, func() (*args.Call, error) {
		if _, err := s.ownConfig(); err != nil {
			return nil, err
		}
		now := s.d.qemu.State(ctx, vmid)
		switch {
		case now.Power == homelabv1.Power_POWER_RUNNING:
			return nil, nil
		case now.Power == homelabv1.Power_POWER_PAUSED && !resume:
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is paused: %s (qm resume %d)", vmid, now.Reason, vmid)
		case now.Power != homelabv1.Power_POWER_STOPPED && now.Power != homelabv1.Power_POWER_PAUSED:
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %s", vmid, now.Reason)
		}
		if _, err := s.readChangeableConfig(); err != nil {
			return nil, err
		}

		if now.Power == homelabv1.Power_POWER_PAUSED {
			s.progressf(ctx, "resuming VM %d (%s)", vmid, now.Reason)
			ran = args.Resume(vmid)
			paused = now.Status
			return &ran, nil
		}
		s.progressf(ctx, "starting VM %d", vmid)
		ran = args.Start(vmid)
		return &ran, nil
	})
	if ran.Program == "" {
		return err
	}
	if errors.Is(err, errdefs.ErrUnavailable) && ctx.Err() != nil {
		return err
	}

	// The VM's state decides whether this succeeded, not qm's exit code.
	now, readErr := s.waitForPower(ctx, homelabv1.Power_POWER_RUNNING, err)
	if now.Power == homelabv1.Power_POWER_RUNNING && paused != "" {
		now = s.confirmStillRunning(ctx, now)
	}
	switch {
	case now.Power == homelabv1.Power_POWER_RUNNING:
		return nil
	case paused != "" && now.Power == homelabv1.Power_POWER_PAUSED && err == nil:
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d paused again after it was resumed: %s (before: %s); fix the cause, then: qm resume %d",
			vmid, now.Reason, paused, vmid)
	case err != nil:
		return err
	case readErr != nil:
		return readErr
	}

	why := cmp.Or(out.Reason(), ran.Command()+" printed no error")
	if now.Reason != "" {
		why += "; " + now.Reason
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is not running after its start: %s (%s)", vmid, why, ran.Command())
}

// waitForKnownState polls a running VM until QEMU reports its state. On a busy host, a single query may
// time out.
func (d *Driver) waitForKnownState(ctx context.Context, vmid int32) (vm *homelabv1.VirtualMachine, err error) {
	wait.Until(ctx, pollInterval, powerTimeout, func() bool {
		vm, err = d.readVM(ctx, vmid)
		return err != nil || vm.GetPower() != homelabv1.Power_POWER_UNSPECIFIED
	})
	return vm, err
}

// confirmStillRunning watches a resumed VM for steadyFor. A VM that was paused by a write error runs only until
// its next write.
func (s *session) confirmStillRunning(ctx context.Context, now qemu.State) qemu.State {
	wait.Until(ctx, pollInterval, steadyFor, func() bool {
		if now.Power == homelabv1.Power_POWER_RUNNING {
			now = s.d.qemu.State(ctx, s.id.GetVmid())
		}
		return now.Power != homelabv1.Power_POWER_RUNNING
	})
	return now
}

// waitForPower polls the VM until it has the wanted power state. failed is the error of the preceding
// program; if it is set, the timeout is shorter.
func (s *session) waitForPower(ctx context.Context, want homelabv1.Power, failed error) (qemu.State, error) {
	timeout := powerTimeout
	if failed != nil {
		timeout = powerTimeoutAfterFailure
	}

	var now qemu.State
	ended := wait.Until(ctx, pollInterval, timeout, func() bool {
		now = s.d.qemu.State(ctx, s.id.GetVmid())
		// An exited QEMU process does not restart by itself.
		exited := want == homelabv1.Power_POWER_RUNNING && now.Power == homelabv1.Power_POWER_STOPPED
		return now.Power == want || exited
	})
	if !ended && ctx.Err() != nil {
		return now, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %s: %w", s.id.GetVmid(), now.Reason, ctx.Err())
	}
	return now, nil
}

// Stop implements driver.Driver. A guest that does not shut down in time keeps running. Only a
// forced stop cuts its power.
func (d *Driver) Stop(ctx context.Context, req *driverv1.StopRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeAndReadVM(ctx, "stopping", req, report, func(ctx context.Context, s *session) error {
		// An earlier shutdown holds the VM's lock until its timeout.
		s.overrule = req.GetForce()
		return s.stop(ctx, req.GetForce())
	})
}

func (s *session) stop(ctx context.Context, force bool) error {
	vmid := s.id.GetVmid()
	ran := false
	next := func() (*args.Call, error) {
		if _, err := s.ownConfig(); err != nil {
			if errors.Is(err, errdefs.ErrNotFound) {
				err = nil // a missing VM counts as stopped
			}
			return nil, err
		}
		pid, err := s.d.qemu.PID(vmid)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", vmid, err)
		}
		if pid == 0 {
			return nil, nil
		}

		if _, err := s.readChangeableConfig(); err != nil {
			return nil, err
		}
		call, err := s.stopCommand(ctx, force)
		ran = err == nil
		return &call, err
	}

	out, err := s.attempt(ctx, next)
	if s.overrule && errors.Is(err, errdefs.ErrInvalid) && strings.Contains(err.Error(), "overrule-shutdown") {
		s.overrule = false // older Proxmox lacks this option, so wait for the shutdown
		out, err = s.attempt(ctx, next)
	}
	if !ran {
		return err
	}
	if errors.Is(err, errdefs.ErrUnavailable) && ctx.Err() != nil {
		return err
	}

	now, readErr := s.waitForPower(ctx, homelabv1.Power_POWER_STOPPED, err)
	unexplained := err != nil && errdefs.KindOf(err) == ""
	switch {
	case now.Power == homelabv1.Power_POWER_STOPPED:
		return nil
	case !force && (unexplained || errors.Is(err, errdefs.ErrUnavailable)):
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d did not shut down and is still running (process %d): %w (to force it off: qm stop %d)", vmid, now.PID, err, vmid)
	case err != nil:
		return err
	case readErr != nil:
		return readErr
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is still running (process %d): %s", vmid, now.PID, out.Reason())
}

// stopCommand returns the call that stops a VM whose QEMU process is alive.
func (s *session) stopCommand(ctx context.Context, force bool) (args.Call, error) {
	vmid := s.id.GetVmid()
	if !force {
		if now := s.d.qemu.State(ctx, vmid); now.Power == homelabv1.Power_POWER_PAUSED {
			return args.Call{}, errdefs.Errorf(errdefs.ErrRefused, "VM %d is paused and cannot shut down: %s (to force it off: qm stop %d)", vmid, now.Reason, vmid)
		}
		// qm shutdown holds the VM's lock until its timeout, so make that end shortly before our
		// deadline.
		seconds := int((timeLeft(ctx) - 5*time.Second) / time.Second)
		s.progressf(ctx, "shutting down VM %d", vmid)
		return args.Shutdown(vmid, seconds), nil
	}

	who, err := s.d.programs.Worker(vmid)
	if err != nil {
		return args.Call{}, err
	}
	s.progressf(ctx, "powering off VM %d", vmid)
	if s.overrule && who.Shutdown {
		return args.StopOverruling(vmid), nil
	}
	return args.Stop(vmid), nil
}
