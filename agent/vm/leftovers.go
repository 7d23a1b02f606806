package vm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// beginDestroy writes the intent for a destroy. It records the VMID's volumes that are outside the
// VM's configuration, including those from an earlier attempt, as not ours.
func (s *intentKeeper) beginDestroy(ctx context.Context, id *homelabv1.Identity, stepID string, open *homelabv1.Intent) (*homelabv1.Intent, error) {
	now, storages, err := s.inspectOwn(ctx, id)
	if err != nil {
		return nil, err
	}
	intent := &homelabv1.Intent{Identity: id, Step: stepID, At: timestamppb.New(s.now()), Destroying: true, Storages: storages}
	if open.GetDestroying() {
		intent.VolumesBefore = open.GetVolumesBefore()
	}
	for _, v := range now.GetVolumes() {
		if v.GetSlot() == "" && !slices.Contains(intent.GetVolumesBefore(), v.GetVolid()) {
			intent.VolumesBefore = append(intent.VolumesBefore, v.GetVolid())
		}
	}
	return intent, s.intents.Write(intent)
}

// destroyVM destroys a VM whose intent is written. It closes that intent if the driver refuses.
func (s *intentKeeper) destroyVM(ctx context.Context, req *driverv1.DestroyRequest, e step.Emit) error {
	req.Deadline = step.Remaining(ctx)
	_, err := step.ChangeVM(ctx, s.driver.Destroy, req, e)
	if errors.Is(err, errdefs.ErrRefused) {
		return errors.Join(err, s.closeIntentIfIntact(ctx, req.GetIdentity()))
	}
	return err
}

// closeIntentIfIntact closes the intent of a refused destroy if the VM is still intact. A refusal
// means that nothing was changed.
func (s *intentKeeper) closeIntentIfIntact(ctx context.Context, id *homelabv1.Identity) error {
	vm, _, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	if err != nil || vm == nil || guest.CheckIdentity(vm, id) != nil {
		return nil //nolint:nilerr // not known: the intent stays, and nothing follows from it while the VM is whole
	}
	return s.intents.Close(id.GetVmid())
}

// closeIntentIfRunning closes the intent of an abandoned destroy once the VM runs again. Otherwise,
// volumes found at its VMID much later would count as its leftovers.
func (s *intentKeeper) closeIntentIfRunning(id *homelabv1.Identity) error {
	if i := s.intents.Get(id.GetVmid()); i.GetDestroying() && step.SameVM(i.GetIdentity(), id) {
		return s.intents.Close(id.GetVmid())
	}
	return nil
}

// isRemnant reports whether a VM is the remains of an interrupted destroy: a configuration with
// nothing but a lock. Only an open intent proves that it is ours.
func isRemnant(vm *homelabv1.VirtualMachine) bool {
	return vm.GetHalfBuilt() && (vm.GetLock() == "destroyed" || vm.GetLock() == "")
}

// leftoverVolumes returns the volumes that a destroyed VM left behind, except those in the intent's
// VolumesBefore.
func (s *intentKeeper) leftoverVolumes(ctx context.Context, intent *homelabv1.Intent) (left []string, err error) {
	vmid := intent.GetIdentity().GetVmid()
	now, err := s.inspect(ctx, vmid, intent.GetStorages())
	switch {
	case err != nil:
		return nil, err
	case now.GetVm().GetPower() != homelabv1.Power_POWER_ABSENT:
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d still exists; see: qm config %d", vmid, vmid)
	}
	return newVolumes(now, intent), nil
}

// newVolumes returns the ids of the volumes that are not in the intent's VolumesBefore.
func newVolumes(now *driverv1.InspectResponse, intent *homelabv1.Intent) (volids []string) {
	for _, v := range now.GetVolumes() {
		if !slices.Contains(intent.GetVolumesBefore(), v.GetVolid()) {
			volids = append(volids, v.GetVolid())
		}
	}
	return volids
}

// checkGone returns an error unless the VM and its volumes are gone.
func (s *intentKeeper) checkGone(ctx context.Context, intent *homelabv1.Intent) error {
	left, err := s.leftoverVolumes(ctx, intent)
	if err != nil || len(left) == 0 {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d no longer exists, but its volumes %s do; %v",
		intent.GetIdentity().GetVmid(), strings.Join(left, ", "), remediation.Apply.To("to remove them"))
}

// finishDestroy completes an interrupted destroy by freeing the VM's remaining volumes by name. It
// never destroys an intact VM; the controller must decide that again. It removes nothing if another
// VM now has the VMID.
func (s *intentKeeper) finishDestroy(ctx context.Context, intent *homelabv1.Intent, e step.Emit) (*agentv1.StepResult, error) {
	id := intent.GetIdentity()
	vm, seen, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case vm != nil && isRemnant(vm):
		// qm removes the configuration last.
	case vm != nil && guest.CheckIdentity(vm, id) == nil:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is complete, so it is not removed; %v",
			id.GetVmid(), remediation.Plan.To("to see what apply does with it"))
	case vm != nil && !fact.IsYes(vm.GetReadable()):
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the configuration of VM %d cannot be read: %s", id.GetVmid(), vm.GetReadable().GetReason())
	case vm != nil:
		return step.Done(false, "VM %d is now another VM (%s), so it is not removed", id.GetVmid(), vm.GetName()), s.intents.Close(id.GetVmid())
	}
	if vm == nil {
		if err := guest.CheckVMIDFree(seen, id.GetVmid()); errors.Is(err, errdefs.ErrRefused) {
			return step.Done(false, "%v", err), s.intents.Close(id.GetVmid())
		} else if err != nil {
			return nil, err
		}
	}

	if err := s.checkHostReady(); err != nil {
		return nil, err
	}
	changed := vm != nil
	if vm == nil {
		left, err := s.leftoverVolumes(ctx, intent)
		if err != nil {
			return nil, err
		}
		changed = len(left) > 0
	}

	if changed {
		e.Progress("destroying", fmt.Sprintf("removing what is left of VM %d", id.GetVmid()))
		if _, err := step.ChangeVM(ctx, s.driver.Destroy, &driverv1.DestroyRequest{
			Identity: id, HalfBuilt: true, VolumesBefore: intent.GetVolumesBefore(), Storages: intent.GetStorages(), Template: isTemplate(id), Deadline: step.Remaining(ctx),
		}, e); err != nil {
			return nil, err
		}
		if err := s.checkGone(ctx, intent); err != nil {
			return nil, err
		}
	}
	return step.Done(changed, "VM %d is completely removed", id.GetVmid()), s.intents.Close(id.GetVmid())
}

// removeVM destroys one of our VMs that is not a guest: a template or a placeholder VM. what names it in
// messages. As for a guest, removeVM writes an intent first.
func (s *intentKeeper) removeVM(ctx context.Context, stepID, what string, destroy *driverv1.DestroyRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := destroy.GetIdentity()
	open := s.intents.Get(id.GetVmid())
	if blocksDestroy(open, id) {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VMID %d has an interrupted operation of %s (%s), which must be rolled back first",
			id.GetVmid(), open.GetIdentity().GetGuest(), open.GetStep())
	}

	vm, seen, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case open.GetDestroying() && (vm == nil || isRemnant(vm)):
		return s.finishDestroy(ctx, open, e)
	case vm == nil:
		if err := guest.CheckVMIDFree(seen, id.GetVmid()); err != nil {
			return nil, err
		}
		return step.Done(false, "there is no %s %d", what, id.GetVmid()), nil
	}

	if err := checkRemovable(s.observe(), vm, id, what); err != nil {
		return nil, err
	}
	if err := checkLoss(vm, destroy.GetLoss()); err != nil {
		return nil, err
	}

	intent, err := s.beginDestroy(ctx, id, stepID, open)
	if err != nil {
		return nil, err
	}
	e.Progress("destroying", fmt.Sprintf("removing %s %d and its disk", what, id.GetVmid()))
	if err := s.destroyVM(ctx, destroy, e); err != nil {
		return nil, err
	}
	if err := s.checkGone(ctx, intent); err != nil {
		return nil, err
	}
	return step.Done(true, "removed %s %d", what, id.GetVmid()), s.intents.Close(id.GetVmid())
}

// checkRemovable checks all preconditions for removeVM. It does no I/O.
func checkRemovable(o *homelabv1.Observation, vm *homelabv1.VirtualMachine, id *homelabv1.Identity, what string) error {
	if err := guest.CheckIdentity(vm, id); err != nil {
		return err
	}
	switch {
	case vm.GetHalfBuilt():
		return errdefs.Errorf(errdefs.ErrRefused, "%s %d is incomplete, and must be rolled back instead of removed", what, vm.GetVmid())
	case isTemplate(id) && !vm.GetTemplate():
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is not a template", vm.GetVmid())
	case vm.GetPower() != homelabv1.Power_POWER_STOPPED:
		return errdefs.Errorf(errdefs.ErrRefused, "%s %d is %s", what, vm.GetVmid(), guest.PowerText(vm))
	case len(vm.GetLinkedClones()) > 0:
		return errdefs.Errorf(errdefs.ErrRefused, "VMs are linked clones of the disk of %s %d: %s", what, vm.GetVmid(), strings.Join(vm.GetLinkedClones(), ", "))
	}

	if err := host.CheckReady(o); err != nil {
		return err
	}
	return checkVolumesUsable(o, vm)
}
