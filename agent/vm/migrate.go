package vm

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/pveparse"
)

// migrate has Proxmox move a VM to another host of its PVE cluster, and removes its user-data here. If the migration
// fails, the VM runs on this host again.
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
	stopped := req.GetStep().GetRestarts()
	if stopped && vm.GetPower() != homelabv1.Power_POWER_STOPPED {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is %s, but must be stopped for this move", id.GetVmid(), guest.PowerText(vm))
	}
	if err := s.ready(); err != nil {
		return nil, err
	}
	_, err = step.ChangeVM(ctx, s.driver.Migrate, &driverv1.MigrateRequest{Identity: id, Destination: to, Deadline: step.Remaining(ctx)}, e)
	switch {
	case err != nil && stopped:
		return nil, s.startAgain(ctx, req, e, err)
	case err != nil:
		return nil, err
	}
	for _, volid := range vm.GetSnippets() {
		if _, err := s.removeLeftSnippet(ctx, req.GetWant(), volid, e); err != nil { // the controller tries again later
			e.Progress("migrating", "its cloud-init snippet stays here for now: "+err.Error())
		}
	}
	return step.Done(true, "VM %d is on %s", id.GetVmid(), to.GetNode()), nil
}

// startAgain starts a VM that was stopped for a migration that failed. The error is then ErrRefused, because a retry
// would find the VM running.
func (s *migration) startAgain(ctx context.Context, req *agentv1.RunRequest, e step.Emit, failure error) error {
	if _, err := (&power{s.intentKeeper}).start(ctx, req, e); err != nil {
		return failure
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%v\nVM %d was started here again", failure, req.GetWant().GetIdentity().GetVmid())
}

// placeSnippet writes the missing user-data of a VM that Proxmox has moved here, or removes that of a VM that it has
// moved away.
func (s *migration) placeSnippet(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	volid := req.GetStep().GetSnippet()
	if req.GetStep().GetTarget() != "" {
		removed, err := s.removeLeftSnippet(ctx, req.GetWant(), volid, e)
		if err != nil {
			return nil, err
		}
		if !removed {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "%s stays, because another VM uses it, or it was written for another VM\nif none needs it, on this host: pvesm free %[1]s", volid)
		}
		return step.Done(true, "removed %s", volid), nil
	}
	if _, err := s.guests.VM(ctx, req.GetWant().GetIdentity()); err != nil {
		return nil, err
	}
	if err := s.restoreUserData(ctx, s.observe(), req.GetWant(), e); err != nil {
		return nil, err
	}
	return step.Done(true, "wrote %s", volid), nil
}

// removeLeftSnippet removes the user-data and the private host key of a guest whose VM has left this host, and reports
// whether the snippet is gone. It keeps a snippet that is not the guest's, is on shared storage, or is still in use.
func (s *migration) removeLeftSnippet(ctx context.Context, want *homelabv1.GuestWant, volid string, e step.Emit) (gone bool, err error) {
	id := want.GetIdentity()
	name, ours := mark.SnippetGuest(volid, id.GetFleet(), id.GetGeneration())
	if !ours {
		return false, nil
	}
	_, seen, err := s.guests.At(ctx, id.GetVmid())
	if err != nil || slices.ContainsFunc(seen.GetVms(), func(vm *homelabv1.VirtualMachine) bool {
		return !fact.IsYes(vm.GetReadable()) || slices.Contains(vm.GetSnippets(), volid)
	}) {
		return false, err
	}
	storage, file := pveparse.Snippet(volid)
	st, err := host.UsableStorage(s.observe(), storage, "snippets")
	if err != nil {
		return false, err
	}
	snip := s.snippetOn(st, file)
	if _, err := os.Stat(snip.meta().local); err == nil && !snip.belongsTo(want) {
		return false, nil
	}
	if !st.GetShared() {
		if err := snip.remove(e); err != nil {
			return false, err
		}
	}
	// The key goes last, because the planner takes it as the proof that this agent wrote the snippet.
	keys := s.guests.Keys
	return !st.GetShared(), errors.Join(keys.RemoveHostKey(id.GetFleet(), name, id.GetGeneration()), keys.RemoveHostKey(id.GetFleet(), id.GetGuest(), id.GetGeneration()))
}
