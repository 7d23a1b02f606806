package vm

import (
	"context"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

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
	if err := s.checkHostReady(); err != nil {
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

	// An unknown state is no failure: a second attempt would interrupt the boot, which the next step waits for.
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING && vm.GetPower() != homelabv1.Power_POWER_UNSPECIFIED {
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
		return step.Done(false, "VM %d is already running", id.GetVmid()), nil
	case vm.GetPower() != homelabv1.Power_POWER_PAUSED:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is %s and not paused", id.GetVmid(), guest.PowerText(vm))
	}
	if err := s.checkHostReady(); err != nil {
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
		return step.Done(false, "VM %d is already running", id.GetVmid()), s.closeIntentIfRunning(id)
	}

	o := s.observe()
	if err := host.CheckReady(o); err != nil {
		return nil, err
	}
	if err := checkNetworks(o, req.GetWant().GetHardware().GetNics()); err != nil {
		return nil, err
	}
	if err := s.restoreSnippets(ctx, vm, req.GetWant(), e); err != nil {
		return nil, err
	}
	if req.GetStep().GetHoldsK3S() {
		if err := s.disableRestoredK3s(ctx, vm, req.GetWant(), e); err != nil {
			return nil, err
		}
	}

	vm, err = step.ChangeVM(ctx, s.driver.Start, &driverv1.StartRequest{Identity: id, Deadline: step.Remaining(ctx)}, e)
	if err != nil {
		return nil, err
	}
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		return nil, errdefs.Unknownf("VM %d is %s", id.GetVmid(), guest.PowerText(vm))
	}
	return step.Done(true, "started VM %d", id.GetVmid()), s.closeIntentIfRunning(id)
}
