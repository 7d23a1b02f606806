package vm

import (
	"context"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// migrate has Proxmox move a VM to another host of its PVE cluster, and removes its user-data here. If the migration
// fails, the VM runs on this host again.
func (s *migration) migrate(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	to := req.GetDestination()
	if to.GetNode() == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s has no target host", req.GetStep().GetId())
	}

	vm, _, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case vm == nil: // an earlier attempt moved it; the next step verifies that it arrived
		return step.Done(false, "VM %d is no longer on this host", id.GetVmid()), nil
	}
	if err := guest.CheckIdentity(vm, id); err != nil {
		return nil, err
	}

	stopped := req.GetStep().GetRestarts()
	if stopped && vm.GetPower() != homelabv1.Power_POWER_STOPPED {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is %s, but must be stopped for this move", id.GetVmid(), guest.PowerText(vm))
	}
	if err := s.checkHostReady(); err != nil {
		return nil, err
	}

	switch err := s.migrateVM(ctx, req, e); {
	case err != nil && stopped:
		return nil, s.startAgain(ctx, req, e, err)
	case err != nil:
		return nil, err
	}

	for _, volid := range vm.GetSnippets() {
		if _, err := s.removeSnippetOfMovedVM(ctx, req.GetWant(), volid, e); err != nil { // the controller tries again later
			e.Progress("migrating", "the cloud-init snippet could not be removed from this host yet: "+err.Error())
		}
	}
	return step.Done(true, "VM %d is on %s", id.GetVmid(), to.GetNode()), nil
}

// migrateVM migrates the VM, without its cloud-init drive if necessary. If the migration fails, it restores that drive.
func (s *migration) migrateVM(ctx context.Context, req *agentv1.RunRequest, e step.Emit) error {
	id := req.GetWant().GetIdentity()
	if req.GetStep().GetEjectsCloudInit() {
		if err := s.setCloudInitDrive(ctx, &driverv1.SetCloudInitRequest{Identity: id, Eject: true}, e); err != nil {
			return err
		}
	}
	_, err := step.ChangeVM(ctx, s.driver.Migrate, &driverv1.MigrateRequest{Identity: id, Destination: req.GetDestination(), Deadline: step.Remaining(ctx)}, e)
	if err != nil {
		s.refillCloudInit(ctx, req.GetWant(), e)
	}
	return err
}

// startAgain starts a VM that was stopped for a migration that failed. The error is then ErrRefused, because a retry
// would find the VM running.
func (s *migration) startAgain(ctx context.Context, req *agentv1.RunRequest, e step.Emit, failure error) error {
	if _, err := (&power{s.intentKeeper}).start(ctx, req, e); err != nil {
		return failure
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%v\nVM %d was started again on its original host", failure, req.GetWant().GetIdentity().GetVmid())
}
