package vm

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// beginCreate writes the intent for a create, before any part of the VM exists. It keeps an open
// intent for the same VM, because only that intent knows which volumes existed before the first
// attempt. storages will hold the VM's volumes. template is the VM to clone, or nil.
func (s *intentKeeper) beginCreate(ctx context.Context, id *homelabv1.Identity, stepID string, storages []string, template *homelabv1.Identity) (*homelabv1.Intent, error) {
	if open := s.intents.Get(id.GetVmid()); open != nil {
		switch {
		case open.GetDestroying():
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VMID %d has leftovers of the interrupted deletion of guest %s, which must be removed first",
				id.GetVmid(), open.GetIdentity().GetGuest())
		case !step.SameVM(open.GetIdentity(), id):
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VMID %d has an interrupted creation of guest %s, which must be rolled back first",
				id.GetVmid(), open.GetIdentity().GetGuest())
		}
		if template != nil {
			open.Template = template
		}
		return s.extendIntent(ctx, open, storages)
	}
	return s.extendIntent(ctx, &homelabv1.Intent{Identity: id, Step: stepID, At: timestamppb.New(s.now()), Template: template}, storages)
}

// extendIntent adds storages to an intent and writes it. It records the VMID's existing volumes on those
// storages as not ours.
func (s *intentKeeper) extendIntent(ctx context.Context, intent *homelabv1.Intent, storages []string) (*homelabv1.Intent, error) {
	more := xslices.Without(storages, func(name string) bool { return slices.Contains(intent.GetStorages(), name) })
	begun := s.intents.Get(intent.GetIdentity().GetVmid()) != nil
	addsStorages := len(intent.GetStorages()) > 0 && len(more) > 0
	if !begun || addsStorages {
		was, err := s.inspect(ctx, intent.GetIdentity().GetVmid(), more)
		if err != nil {
			return nil, err
		}
		for _, v := range was.GetVolumes() {
			intent.VolumesBefore = append(intent.VolumesBefore, v.GetVolid())
		}
		intent.Storages = append(intent.GetStorages(), more...)
	}
	return intent, s.intents.Write(intent)
}

// cancelCreate removes the snippet and the intent of a refused create. It keeps both if the VMID
// has a VM or a new volume.
func (s *intentKeeper) cancelCreate(ctx context.Context, intent *homelabv1.Intent, snip snippet, e step.Emit) error {
	vmid := intent.GetIdentity().GetVmid()
	if left, err := s.leftoverVolumes(ctx, intent); err != nil || len(left) > 0 {
		return nil //nolint:nilerr // the intent stays, and the next run rolls back
	}

	if snip.written {
		if err := snip.remove(e); err != nil {
			return err
		}
	}
	return s.intents.Close(vmid)
}

// recordCreateFailure records why a create failed. If the create left a half-built VM with no running
// task, the returned error has no kind, to prevent a retry. A retry would only find that VM and
// hide the real cause.
func (s *intentKeeper) recordCreateFailure(ctx context.Context, id *homelabv1.Identity, failed error) error {
	if err := s.intents.RecordFailure(id.GetVmid(), failed); err != nil {
		return errors.Join(failed, err)
	}
	seen, err := s.driver.Observe(ctx, false)
	if err != nil {
		return failed // the VM's state is unknown
	}
	MarkHalfBuilt(s.intents, seen)
	for _, vm := range seen.GetVms() {
		if vm.GetVmid() == id.GetVmid() && vm.GetHalfBuilt() && len(vm.GetTasks()) == 0 {
			return remediation.Errorf("%v; %v", remediation.TextOf(failed), remediation.Apply.To("to clean up and try again"))
		}
	}
	return failed
}

// withLastFailure adds the cause of the last failed create to the error that refuses a half-built
// VM.
func (s *intentKeeper) withLastFailure(id *homelabv1.Identity, refused error) error {
	if i := s.intents.Get(id.GetVmid()); i.GetFailure() != "" && step.SameVM(i.GetIdentity(), id) {
		return fmt.Errorf("%w; the last attempt failed: %s", refused, i.GetFailure())
	}
	return refused
}

// rollingBack replaces the step id in an intent once its rollback has begun.
const rollingBack = "rollback"

// rollback removes a half-built VM. Only an open intent for that VM proves that it is ours; without
// an intent, rollback changes nothing.
func (s *intentKeeper) rollback(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	intent := s.intents.Get(id.GetVmid())
	switch {
	case intent == nil:
		now, err := s.driver.Inspect(ctx, id.GetVmid())
		if err != nil {
			return nil, err
		}
		if now.GetVm().GetPower() == homelabv1.Power_POWER_ABSENT {
			return step.Done(false, "VM %d does not exist", id.GetVmid()), nil
		}
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the host agent did not create VM %d, so it is not changed", id.GetVmid())
	case intent.GetIdentity().GetGuest() != id.GetGuest() || intent.GetIdentity().GetFleet() != id.GetFleet():
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the interrupted operation on VMID %d belongs to guest %s", id.GetVmid(), intent.GetIdentity().GetGuest())
	case intent.GetDestroying():
		return s.finishDestroy(ctx, intent, e)
	}

	if err := s.checkHostReady(); err != nil {
		return nil, err
	}
	left, gone, err := s.wasRemovedByHand(ctx, intent)
	switch {
	case err != nil:
		return nil, err
	case gone && (left == "" || !req.GetNamed()):
		return step.Done(false, "incomplete VM %d no longer exists%s", id.GetVmid(), left), s.intents.Close(id.GetVmid())
	case gone:
		// The user explicitly named this guest for destruction, so delete its volumes unless the
		// VMID is in use again.
		if err := s.checkUnused(ctx, id.GetVmid()); err != nil {
			return nil, err
		}
	}

	// From here on the remains count as ours, even once the VM itself is gone.
	intent.Step = rollingBack
	if err := s.intents.Write(intent); err != nil {
		return nil, err
	}
	e.Progress("rolling back", fmt.Sprintf("removing incomplete VM %d", id.GetVmid()))
	// Use the intent's identity instead of the request's, to undo exactly what was started.
	_, err = step.ChangeVM(ctx, s.driver.Destroy, &driverv1.DestroyRequest{
		Identity: intent.GetIdentity(), HalfBuilt: true, VolumesBefore: intent.GetVolumesBefore(), Deadline: step.Remaining(ctx),
		ClonedFrom: intent.GetTemplate(), Template: isTemplate(intent.GetIdentity()), Storages: intent.GetStorages(),
	}, e)
	if err != nil {
		return nil, err
	}

	if err := s.intents.Close(id.GetVmid()); err != nil {
		return nil, err
	}
	return step.Done(true, "removed incomplete VM %d", id.GetVmid()), nil
}

// wasRemovedByHand reports whether the half-built VM disappeared without our rollback. A user then
// removed it, and may have reused the VMID. New volumes may therefore not be ours, so they are
// kept, and left lists them.
func (s *intentKeeper) wasRemovedByHand(ctx context.Context, intent *homelabv1.Intent) (left string, gone bool, err error) {
	if intent.GetStep() == rollingBack {
		return "", false, nil
	}
	now, err := s.driver.Inspect(ctx, intent.GetIdentity().GetVmid())
	if err != nil || now.GetVm().GetPower() != homelabv1.Power_POWER_ABSENT {
		return "", false, err
	}
	if err := filterVolumesByStorage(now, intent.GetStorages()); err != nil {
		return "", false, err
	}

	for _, volid := range newVolumes(now, intent) {
		left += "; " + volid + " is not removed (" + remediation.Orphans.See().String() + ")"
	}
	return left, true, nil
}

// closeIntentOf closes the intent of a VM that turned out to be complete.
func (s *intentKeeper) closeIntentOf(id *homelabv1.Identity) error {
	if i := s.intents.Get(id.GetVmid()); i != nil && step.SameVM(i.GetIdentity(), id) {
		return s.intents.Close(id.GetVmid())
	}
	return nil
}

// MarkHalfBuilt sets HalfBuilt on the VMs that only our open intents reveal as half-built: a clone
// that has our mark but not yet its uuid, and a template whose conversion was interrupted. It skips
// VMs with a running Proxmox task.
func MarkHalfBuilt(intents *step.Intents, seen *driverv1.ObserveResponse) {
	for _, vm := range seen.GetVms() {
		i := intents.Get(vm.GetVmid())
		if i == nil || i.GetDestroying() || len(vm.GetTasks()) > 0 || vm.GetPower() != homelabv1.Power_POWER_STOPPED {
			continue
		}
		id := i.GetIdentity()
		likeNewClone := !vm.GetTemplate() && len(vm.GetSnapshots()) == 0 && (vm.GetLock() == "" || vm.GetLock() == "clone")
		hasOurMark := vm.GetMark() != "" && vm.GetMark() == id.GetMark()
		halfCloned := i.GetTemplate() != nil && likeNewClone && hasOurMark && vm.GetUuid() != id.GetUuid()
		halfConverted := isTemplate(id) && guest.CheckIdentity(vm, id) == nil && isBrokenTemplate(vm)
		if halfCloned || halfConverted {
			vm.HalfBuilt = true
		}
	}
}
