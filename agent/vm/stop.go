package vm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/pods"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// connectTimeout is the timeout for opening a shell in a guest before its VM is stopped.
const connectTimeout = 10 * time.Second

// stop stops the VM. The VM of a move then no longer starts with its host, because its copy may run by that time.
func (s *power) stop(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	result, err := s.stopVM(ctx, req, e)
	if err != nil || req.GetStep().Onboot == nil {
		return result, err
	}

	marker := &driverv1.AdoptRequest{Identity: req.GetWant().GetIdentity(), Onboot: req.GetStep().Onboot}
	_, changed, err := (&adoption{s.intentKeeper}).writeMark(ctx, marker, e)
	if err != nil {
		return nil, err
	}
	result.Changed = result.GetChanged() || changed
	return result, nil
}

// stopVM shuts the VM down and verifies that it has stopped. It cuts the power, with a warning, if the guest does not shut down in
// time, cannot because it is paused, or is known to hang.
func (s *power) stopVM(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	vm, seen, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case vm == nil:
		return step.Done(false, "there is no VM %d", id.GetVmid()), guest.CheckVMIDFree(seen, id.GetVmid())
	}
	if err := guest.CheckIdentity(vm, id); err != nil {
		return nil, err
	}

	switch vm.GetPower() {
	case homelabv1.Power_POWER_STOPPED:
		return step.Done(false, "VM %d is stopped", id.GetVmid()), nil
	case homelabv1.Power_POWER_RUNNING, homelabv1.Power_POWER_PAUSED:
	default:
		// A live process with an unknown state means that QEMU does not answer, which may be the
		// reason for this stop.
		if !fact.IsYes(vm.GetProcess()) {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is %s, so it is not changed", id.GetVmid(), guest.PowerText(vm))
		}
	}
	if err := s.checkHostReady(); err != nil {
		return nil, err
	}

	why := "the stop was forced"
	switch {
	case vm.GetPower() == homelabv1.Power_POWER_PAUSED:
		why = "the VM was paused"
	case !req.GetForce():
		why = "the shutdown failed or timed out"
		if err := s.shutDown(ctx, req.GetWant(), vm, e); err != nil {
			return nil, err
		}
	}

	// Verify the state even after a successful shutdown.
	if vm, _, err = s.guests.FindAnyVM(ctx, id.GetVmid()); err != nil {
		return nil, err
	}
	if vm == nil || vm.GetPower() == homelabv1.Power_POWER_STOPPED {
		return step.Done(true, "shut down VM %d", id.GetVmid()), nil
	}

	if action.IsOfMove(req.GetStep()) { // a move must lose no write
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%s does not move, because %s\n%v", id.GetGuest(), why,
			remediation.Stop.To("to power it off, which may lose its last writes", id.GetGuest()).Then(remediation.Apply))
	}
	if err := s.cutPower(ctx, id, e); err != nil {
		return nil, err
	}
	e.Warn(fmt.Sprintf("%s was powered off without a clean shutdown, because %s; its last writes may be lost", id.GetGuest(), why))
	return step.Done(true, "powered off VM %d", id.GetVmid()), nil
}

// shutDown asks a VM to shut down, and waits for that. It needs neither SSH nor a guest agent. A VM that still runs is no error.
func (s *power) shutDown(ctx context.Context, want *homelabv1.GuestWant, vm *homelabv1.VirtualMachine, e step.Emit) error {
	s.prepareShutdown(ctx, want, e)
	timeout := action.ShutdownTimeout(vm.GetHardware().GetStartup())
	short, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	// qm fails at once for a QEMU that stalls. That is no reason to cut the power.
	var err error
	answers := false
	wait.Until(short, step.ShortPoll, wait.UnreachableTimeout, func() bool {
		_, err = step.ChangeVM(short, s.driver.Stop, &driverv1.StopRequest{Identity: want.GetIdentity(), Deadline: step.Remaining(short)}, e)
		if answers || !errors.Is(err, errdefs.ErrUnavailable) {
			return true
		}
		now, _ := s.guests.VMNow(short, want.GetIdentity())
		answers = now.GetPower() != homelabv1.Power_POWER_UNSPECIFIED
		e.Progress("stopping", "waiting for QEMU to accept the shutdown")
		return false
	})

	if err == nil || errors.Is(err, errdefs.ErrRefused) || ctx.Err() != nil {
		return err
	}
	e.Progress("stopping", fmt.Sprintf("powering off, because the shutdown failed (%v)", err))
	return nil
}

func (s *power) cutPower(ctx context.Context, id *homelabv1.Identity, e step.Emit) error {
	if _, err := step.ChangeVM(ctx, s.driver.Stop, &driverv1.StopRequest{Identity: id, Force: true, Deadline: step.Remaining(ctx)}, e); err != nil {
		return err
	}
	vm, _, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	if err != nil {
		return err
	}
	if vm != nil && vm.GetPower() != homelabv1.Power_POWER_STOPPED {
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is still %s; see: qm status %d --verbose", id.GetVmid(), guest.PowerText(vm), id.GetVmid())
	}
	return nil
}

// prepareShutdown tries to stop k3s and the pods, unless the kubelet can stop the pods at the shutdown without harm.
func (s *power) prepareShutdown(ctx context.Context, want *homelabv1.GuestWant, e step.Emit) {
	reach, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	sh, err := s.guests.Open(reach, want)
	if err != nil {
		e.Progress("stopping", "shutting down through Proxmox, because commands cannot run in the guest: "+err.Error())
		return
	}
	defer sh.Close()

	ctx, cancelAll := context.WithTimeout(ctx, action.StopPodsTimeout)
	defer cancelAll()
	node := pods.NewNode(sh, e, "stopping")
	script := k3s.GracefulStopScript
	if want.GetK3S() {
		guest.AddStartHooks(ctx, sh, "", e)
		if node.MustStopBeforeShutdown(ctx) {
			script = k3s.StopUnitsScript
		}
	}

	quiet, cancel := context.WithTimeout(ctx, action.GracefulStopTimeout)
	defer cancel()
	e.Progress("stopping", "stopping k3s, if installed")
	var res guest.Result
	err = e.Call(step.CallGuest, []string{"stop", "k3s"}, func() (exit int, err error) {
		if res, err = sh.Run(quiet, script, nil); err == nil {
			err = res.Check("stop k3s")
		}
		return res.Exit, err
	})
	switch {
	case err != nil:
		e.Progress("stopping", "k3s did not stop, but the guest is shut down anyway: "+err.Error())
		return
	case k3s.KubeletStopsPods(res.Stdout):
		e.Progress("stopping", "stopping applications, then storage, then k3s")
		return
	}

	if err := node.StopAll(ctx); err != nil {
		e.Warn("the pods could not be stopped before the shutdown: " + err.Error())
	}
}
