package vm

import (
	"context"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// migrate has Proxmox move a VM to another host of its PVE cluster. If the migration fails, the VM
// keeps running on this host.
func (s *migration) migrate(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id, to := req.GetWant().GetIdentity(), req.GetDestination()
	if to.GetNode() == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s names no node", req.GetStep().GetId())
	}
	vm, _, err := s.guests.At(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case vm == nil: // an earlier attempt moved it; the next step verifies that it arrived
		return step.Done(false, "VM %d is no longer on this host", id.GetVmid()), nil
	}
	if err := guest.CheckIdentity(vm, id); err != nil {
		return nil, err
	}
	if err := s.ready(); err != nil {
		return nil, err
	}
	if _, err := step.ChangeVM(ctx, s.driver.Migrate, &driverv1.MigrateRequest{Identity: id, Destination: to, Deadline: step.Remaining(ctx)}, e); err != nil {
		return nil, err
	}
	return step.Done(true, "VM %d is on %s", id.GetVmid(), to.GetNode()), nil
}
