package vm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/pods"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// reachLimit is the timeout for opening a shell in a guest before its VM is stopped.
const reachLimit = 10 * time.Second

// stop shuts the VM down and verifies that it has stopped. It cuts the power if the guest does not
// answer, or does not shut down in time.
func (s *power) stop(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	vm, seen, err := s.guests.At(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case vm == nil:
		return step.Done(false, "there is no VM %d", id.GetVmid()), guest.CheckFree(seen, id.GetVmid())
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
	if err := s.ready(); err != nil {
		return nil, err
	}
	text := "stopped VM %d, its power was cut"
	var limit time.Duration
	if !req.GetForce() && vm.GetPower() != homelabv1.Power_POWER_PAUSED {
		limit = s.prepareShutdown(ctx, req.GetWant(), vm, e)
	}
	if limit > 0 {
		short, cancel := context.WithTimeout(ctx, limit)
		_, err := step.ChangeVM(short, s.driver.Stop, &driverv1.StopRequest{Identity: id, Deadline: step.Remaining(short)}, e)
		cancel()
		switch {
		case err == nil:
			text = "stopped VM %d, it shut down"
		case errors.Is(err, errdefs.ErrRefused) || ctx.Err() != nil:
			return nil, err
		default:
			e.Progress("stopping", fmt.Sprintf("it did not shut down (%v), so its power is cut", err))
		}
	}
	// Verify the state even after a successful shutdown.
	if vm, _, err = s.guests.At(ctx, id.GetVmid()); err != nil {
		return nil, err
	}
	if vm != nil && vm.GetPower() != homelabv1.Power_POWER_STOPPED {
		if _, err := step.ChangeVM(ctx, s.driver.Stop, &driverv1.StopRequest{Identity: id, Force: true, Deadline: step.Remaining(ctx)}, e); err != nil {
			return nil, err
		}
		if vm, _, err = s.guests.At(ctx, id.GetVmid()); err != nil {
			return nil, err
		}
	}
	if vm != nil && vm.GetPower() != homelabv1.Power_POWER_STOPPED {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is still %s; see: qm status %d --verbose", id.GetVmid(), guest.PowerText(vm), id.GetVmid())
	}
	return step.Done(true, text, id.GetVmid()), nil
}

// prepareShutdown tries to stop k3s and to end the pods, unless the kubelet ends them at the shutdown, with enough time. It
// returns how long the shutdown may take, or 0 if the guest is not responsive enough for one.
func (s *power) prepareShutdown(ctx context.Context, want *homelabv1.GuestWant, vm *homelabv1.VirtualMachine, e step.Emit) time.Duration {
	withPods := action.PodsShutdownLimit(vm.GetHardware().GetStartup())
	unknown := action.ShutdownLimit
	if want.GetK3S() {
		unknown = withPods
	}
	reach, cancel := context.WithTimeout(ctx, reachLimit)
	defer cancel()
	sh, err := s.guests.Open(reach, want)
	if err != nil {
		e.Progress("stopping", "its k3s could not be stopped: "+err.Error())
		if fact.IsYes(vm.GetGuestAgent()) {
			return unknown
		}
		return 0
	}
	defer sh.Close()
	ctx, cancelAll := context.WithTimeout(ctx, action.EndPodsLimit)
	defer cancelAll()
	member := pods.Of(sh, e, "stopping")
	script := k3s.GracefulStopScript
	if want.GetK3S() {
		guest.AddShutdownHook(ctx, sh, "", e)
		if member.OutlastShutdown(ctx) {
			script = k3s.StopUnitsScript
		}
	}
	quiet, cancel := context.WithTimeout(ctx, action.GracefulStopLimit)
	defer cancel()
	e.Progress("stopping", "stopping k3s, if it has one")
	var res guest.Result
	err = e.Call(step.CallGuest, []string{"stop", "k3s"}, func() (exit int, err error) {
		if res, err = sh.Run(quiet, script, nil); err == nil {
			err = res.Check("stop k3s")
		}
		return res.Exit, err
	})
	switch {
	case err != nil:
		e.Progress("stopping", "its k3s did not stop, but the guest is shut down anyway: "+err.Error())
		return unknown
	case k3s.KubeletEndsPods(res.Stdout):
		e.Progress("stopping", "shutting down: applications end first, then their storage, then k3s")
		return withPods
	}
	if err := member.EndAll(ctx); err != nil {
		e.Warn("its pods could not be ended before the shutdown: " + err.Error())
	}
	return action.ShutdownLimit
}

// reset resets a VM that is running, or is paused after a crash.
func (s *power) reset(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	vm, err := s.guests.VMNow(ctx, id)
	if err != nil {
		return nil, err
	}
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING && vm.GetPower() != homelabv1.Power_POWER_PAUSED {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is %s, so it cannot be reset", id.GetVmid(), guest.PowerText(vm))
	}
	if err := s.ready(); err != nil {
		return nil, err
	}
	if vm, err = step.ChangeVM(ctx, s.driver.Reset, &driverv1.ResetRequest{Identity: id, Deadline: step.Remaining(ctx)}, e); err != nil {
		return nil, err
	}
	if vm.GetPower() == homelabv1.Power_POWER_PAUSED {
		// QEMU pauses a crashed VM, and a reset alone does not resume it.
		if vm, err = step.ChangeVM(ctx, s.driver.Start, &driverv1.StartRequest{Identity: id, Resume: true, Deadline: step.Remaining(ctx)}, e); err != nil {
			return nil, err
		}
	}
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "after its reset VM %d is %s", id.GetVmid(), guest.PowerText(vm))
	}
	return step.Done(true, "reset VM %d", id.GetVmid()), nil
}

// resume resumes a paused VM.
func (s *power) resume(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	vm, err := s.guests.VMNow(ctx, id)
	switch {
	case err != nil:
		return nil, err
	case vm.GetPower() == homelabv1.Power_POWER_RUNNING:
		return step.Done(false, "VM %d runs", id.GetVmid()), nil
	case vm.GetPower() != homelabv1.Power_POWER_PAUSED:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is %s and not paused", id.GetVmid(), guest.PowerText(vm))
	}
	if err := s.ready(); err != nil {
		return nil, err
	}
	vm, err = step.ChangeVM(ctx, s.driver.Start, &driverv1.StartRequest{Identity: id, Resume: true, Deadline: step.Remaining(ctx)}, e)
	if err != nil {
		return nil, err
	}
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is still %s", id.GetVmid(), guest.PowerText(vm))
	}
	return step.Done(true, "VM %d is running again", id.GetVmid()), nil
}

// start checks the VM's bridges, restores its snippets, and starts the VM.
func (s *power) start(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	vm, err := s.guests.VMNow(ctx, id)
	if err != nil {
		return nil, err
	}
	if vm.GetPower() == homelabv1.Power_POWER_RUNNING {
		return step.Done(false, "VM %d runs", id.GetVmid()), s.closeIntentIfRunning(id)
	}
	o := s.observe()
	if err := host.Ready(o); err != nil {
		return nil, err
	}
	if err := networksReady(o, req.GetWant().GetHardware().GetNics()); err != nil {
		return nil, err
	}
	if err := s.restoreSnippets(ctx, vm, req.GetWant(), e); err != nil {
		return nil, err
	}
	vm, err = step.ChangeVM(ctx, s.driver.Start, &driverv1.StartRequest{Identity: id, Deadline: step.Remaining(ctx)}, e)
	if err != nil {
		return nil, err
	}
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is %s", id.GetVmid(), guest.PowerText(vm))
	}
	return step.Done(true, "started VM %d", id.GetVmid()), s.closeIntentIfRunning(id)
}
