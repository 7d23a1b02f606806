package vm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/human"
)

// blocksDestroy reports whether the open intent at a VM's VMID, if there is one, must be rolled back before the VM is destroyed.
func blocksDestroy(open *homelabv1.Intent, id *homelabv1.Identity) bool {
	if open == nil {
		return false
	}
	creationRollsBack := open.GetStep() == rollingBack && !open.GetDestroying()
	return !step.SameVM(open.GetIdentity(), id) || creationRollsBack
}

// destroy removes the VM and verifies that its volumes are gone. It first checks that the VM is
// ours, is stopped and no longer has its data disks. If this host is to recreate the guest, it
// also checks that the host could do so now. It writes an intent first, so that an
// interrupted destroy can be continued, or finished by a rollback.
func (s *destruction) destroy(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	open := s.intents.Get(id.GetVmid())
	if blocksDestroy(open, id) {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VMID %d has an interrupted operation of guest %s (%s), which must be rolled back first",
			id.GetVmid(), open.GetIdentity().GetGuest(), open.GetStep())
	}

	vm, seen, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	switch {
	case err != nil:
		return nil, err
	case open.GetDestroying() && (vm == nil || isRemnant(vm)):
		r, err := s.finishDestroy(ctx, open, e)
		if err != nil {
			return nil, err
		}
		return r, s.removeUserData(req.GetWant(), e)
	case vm == nil:
		if err := guest.CheckVMIDFree(seen, id.GetVmid()); err != nil {
			return nil, err
		}
		return step.Done(false, "there is no VM %d", id.GetVmid()), s.removeUserData(req.GetWant(), e)
	}

	o := s.observe()
	if err := s.checkDestroy(o, seen, vm, req); err != nil {
		return nil, err
	}
	if err := s.checkImage(ctx, o, req.GetWant()); err != nil {
		return nil, err
	}

	moved := slotsOf(req.GetDataDisks())
	if retained := req.GetStep().GetKept(); retained != nil {
		if err := s.retainSystemDisk(ctx, req, e); err != nil {
			return nil, err
		}
		moved = append(moved, retained.GetSlot())
	}

	used, _ := s.snippetInUse(ctx, o, req.GetWant()) // on error, the snippet with the guest's current name is still removed
	intent, err := s.beginDestroy(ctx, id, req.GetStep().GetId(), open)
	if err != nil {
		return nil, err
	}
	e.Progress("destroying", fmt.Sprintf("removing VM %d and its volumes", id.GetVmid()))
	err = s.destroyVM(ctx, &driverv1.DestroyRequest{
		Identity: id, KeepSlots: moved, Loss: req.GetStep().GetLoss(), Named: req.GetNamed(), Purge: req.GetPurge(),
	}, e)
	if err != nil {
		return nil, err
	}
	if err := s.checkGone(ctx, intent); err != nil {
		return nil, err
	}
	if used != nil && used.belongsTo(req.GetWant()) {
		err = used.remove(e)
	}
	if err := errors.Join(err, s.removeUserData(req.GetWant(), e)); err != nil {
		return nil, err
	}
	return step.Done(true, "destroyed VM %d", id.GetVmid()), s.intents.Close(id.GetVmid())
}

// retainSystemDisk moves the system disk to a placeholder VM before the guest's VM is destroyed.
func (s *destruction) retainSystemDisk(ctx context.Context, req *agentv1.RunRequest, e step.Emit) error {
	retained := req.GetStep().GetKept()
	_, err := (&placeholders{s.intentKeeper}).detach(ctx, &agentv1.RunRequest{
		Step: req.GetStep(), Want: req.GetWant(), Holder: req.GetHolder(),
		DataDisks: []*homelabv1.Disk{{Slot: retained.GetSlot(), Storage: retained.GetStorage(), SizeBytes: retained.GetSizeBytes()}},
	}, e)
	if err != nil {
		return fmt.Errorf("the system disk cannot be retained (to retain none, set keep: 0 in the Spec): %w", err)
	}
	return nil
}

// checkDestroy checks all preconditions for destroying the VM, against the given observations.
func (s *destruction) checkDestroy(o *homelabv1.Observation, seen *driverv1.ObserveResponse, vm *homelabv1.VirtualMachine, req *agentv1.RunRequest) error {
	want := req.GetWant()
	if err := guest.CheckIdentity(vm, want.GetIdentity()); err != nil {
		return err
	}
	if vm.GetHalfBuilt() {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is incomplete, so it is not destroyed; %v", vm.GetVmid(), remediation.Apply.To("to clean it up"))
	}
	if vm.GetPower() != homelabv1.Power_POWER_STOPPED {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is %s, and must be stopped before it can be destroyed", vm.GetVmid(), guest.PowerText(vm))
	}

	for _, d := range req.GetDataDisks() {
		if volid := volumeInSlot(vm, d.GetSlot()); volid != "" {
			return errdefs.Errorf(errdefs.ErrRefused, "data disk %s (%s) is still in VM %d; it must be moved first", d.GetSlot(), volid, vm.GetVmid())
		}
	}
	if err := checkLoss(vm, req.GetStep().GetLoss(), req.GetStep().GetKept().GetSlot()); err != nil {
		return err
	}
	return s.checkReplaceable(o, seen, vm, req)
}

// checkLoss refuses to destroy a VM that holds more than the plan listed. It ignores the disks in
// the slots in moved, which leave the VM first.
func checkLoss(vm *homelabv1.VirtualMachine, listed *homelabv1.Loss, moved ...string) error {
	if more := loss.Unlisted(listed, loss.Of(vm, moved...)); more != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is not destroyed, because it holds data that the plan did not list: %s; %v",
			vm.GetVmid(), more, remediation.Manual("for a new plan, run the same hlctl command again"))
	}
	return nil
}

// checkReplaceable checks that the VM can be destroyed and, if this host is to create the guest
// again, that it can. The VM may still be running.
func (s *destruction) checkReplaceable(o *homelabv1.Observation, seen *driverv1.ObserveResponse, vm *homelabv1.VirtualMachine, req *agentv1.RunRequest) error {
	if err := host.CheckReady(o); err != nil {
		return err
	}
	if err := checkVolumesUsable(o, vm); err != nil {
		return err
	}
	if req.GetPurge() || req.GetRecreatesElsewhere() {
		return nil
	}
	return s.checkCreatable(o, seen, vm, req)
}

// checkRecreation checks everything that the later steps of a recreation or deletion need on this
// host, before the guest is touched. A foreseeable failure must not leave the guest stopped or out
// of the cluster.
func (s *destruction) checkRecreation(ctx context.Context, req *agentv1.RunRequest, e step.Emit) error {
	want := req.GetWant()
	id := req.GetWant().GetIdentity()
	o := s.observe()
	if err := s.checkImage(ctx, o, want); err != nil {
		return err
	}

	vm, seen, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	if err != nil || vm == nil || isRemnant(vm) {
		return err // without an error, an earlier attempt is already past this step
	}
	if err := guest.CheckIdentity(vm, id); err != nil {
		return err
	}
	staying := append(slotsOf(req.GetDataDisks()), req.GetStep().GetKept().GetSlot())
	if err := checkLoss(vm, req.GetStep().GetLoss(), staying...); err != nil {
		return err
	}

	again := want.GetClone() != homelabv1.CloneKind_CLONE_KIND_UNSPECIFIED && !req.GetPurge()
	if again {
		if err := s.checkReplaceable(o, seen, vm, req); err != nil {
			return err
		}
	}
	if _, _, err := s.inspectOwn(ctx, id); err != nil {
		return err
	}

	check := &driverv1.CheckDestroyRequest{Identity: id, Named: req.GetNamed(), Purge: !again}
	if again {
		check.Template = want.GetTemplate()
	}
	for _, d := range slices.Concat(req.GetDataDisks(), want.GetHardware().GetDataDisks()) {
		if volumeInSlot(vm, d.GetSlot()) != "" && !slices.Contains(check.GetMoveSlots(), d.GetSlot()) {
			check.MoveSlots = append(check.MoveSlots, d.GetSlot())
		}
	}
	if retained := req.GetStep().GetKept(); retained != nil && volumeInSlot(vm, retained.GetSlot()) != "" {
		check.MoveSlots = append(check.MoveSlots, retained.GetSlot())
	}
	if err := s.driver.CheckDestroy(ctx, check); err != nil && !errors.Is(err, errdefs.ErrUnsupported) {
		return err
	}

	if !again {
		return nil
	}
	return s.tryStorages(ctx, id, storagesToTry(o, vm, want.GetHardware()), e)
}

// checkVolumesUsable returns an error if one of the VM's volumes is on an unavailable storage, where its
// deletion could not be verified.
func checkVolumesUsable(o *homelabv1.Observation, vm *homelabv1.VirtualMachine) error {
	for _, v := range vm.GetVolumes() {
		if !strings.Contains(v.GetVolid(), ":") {
			continue // none, cdrom or a path, which a destroy does not delete
		}
		if _, err := host.UsableStorage(o, storageOf(v.GetVolid()), ""); err != nil {
			return fmt.Errorf("volume %s: %w", v.GetVolid(), err)
		}
	}
	return nil
}

// checkCreatable returns why the guest could not be created again now. The agent destroys nothing
// that this host could not bring back.
func (s *destruction) checkCreatable(o *homelabv1.Observation, seen *driverv1.ObserveResponse, vm *homelabv1.VirtualMachine, req *agentv1.RunRequest) error {
	want := req.GetWant()
	if want.GetHardware().GetSystemDisk() == nil || want.GetImage().GetName() == "" {
		return errdefs.Errorf(errdefs.ErrInvalid, "step %s does not say how guest %s is created again", req.GetStep().GetId(), want.GetIdentity().GetGuest())
	}
	if err := s.checkNewVMNeeds(o, seen, vm, req); err != nil {
		return fmt.Errorf("the VM was not destroyed, because recreating it would fail: %w", err)
	}
	return nil
}

// checkNewVMNeeds returns an error if this host lacks something for the VM that replaces vm.
func (s *destruction) checkNewVMNeeds(o *homelabv1.Observation, seen *driverv1.ObserveResponse, vm *homelabv1.VirtualMachine, req *agentv1.RunRequest) error {
	want := req.GetWant()
	if err := checkResources(o, want.GetHardware()); err != nil {
		return err
	}
	for _, d := range req.GetDataDisks() {
		if d.GetStorage() == "" {
			continue // only the disk's slot is known
		}
		if _, err := host.UsableStorage(o, d.GetStorage(), "images"); err != nil {
			return err
		}
	}

	if _, err := host.UsableStorage(o, want.GetSnippetsStorage(), "snippets"); err != nil {
		return err
	}
	if want.GetCdrom() != nil {
		if _, err := s.images.find(o, want.GetCdrom(), want.GetIsoStorage()); err != nil {
			return err
		}
	}

	// Either the template or the image is enough, because the template can be built from the
	// image.
	img, err := s.images.find(o, want.GetImage(), want.GetImagesStorage())
	t := want.GetTemplate()
	hasTemplate := t != nil && (templateOf(seen, t) != nil || isOnOtherNode(o, seen, t))
	if err != nil && !hasTemplate {
		return err
	}

	if err := checkSpaceForNewVM(o, vm, req, img.Record.Virtual); err != nil {
		return err
	}
	return checkFitsHost(o, want.GetHardware())
}

// checkImage checks that a recreated guest's image unpacks and fits its system disk. For a
// compressed image that takes a complete unpacking, which must happen before the destroy. A missing
// image is left to checkCreatable.
func (s *destruction) checkImage(ctx context.Context, o *homelabv1.Observation, want *homelabv1.GuestWant) error {
	if want.GetClone() == homelabv1.CloneKind_CLONE_KIND_UNSPECIFIED {
		return nil // the guest is not recreated
	}
	img, err := s.images.find(o, want.GetImage(), want.GetImagesStorage())
	if err != nil {
		return nil //nolint:nilerr // a template may serve instead, and checkCreatable says when none does
	}

	disk := want.GetHardware().GetSystemDisk().GetSizeBytes()
	img, err = s.images.Store.VerifyUnpack(ctx, img, disk)
	if err == nil && img.Record.Virtual > disk {
		err = errdefs.Errorf(errdefs.ErrRefused, "the image's virtual size is %s", human.Size(img.Record.Virtual))
	}
	if err != nil {
		return fmt.Errorf("the VM was not destroyed, because recreating it with a disk of %s would fail: image %s: %w", human.Size(disk), img.Record.Name, err)
	}
	return nil
}

// save checks that the following steps can succeed, and backs up the VM's configuration: in the
// agent's state folder, and in the result for the controller.
func (s *destruction) save(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetWant().GetIdentity()
	if storages := req.GetStep().GetTrialStorages(); len(storages) > 0 { // the VM is on another host
		return step.Done(false, "the storages can create volumes"), s.tryStorages(ctx, id, storages, e)
	}

	name := fmt.Sprintf("%s-%d-%d.conf", id.GetGuest(), id.GetGeneration(), id.GetVmid())
	if !filepath.IsLocal(name) || strings.ContainsRune(name, filepath.Separator) {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "guest %q", id.GetGuest())
	}
	if err := s.checkRecreation(ctx, req, e); err != nil {
		return nil, fmt.Errorf("nothing was done to the VM: %w", err)
	}

	path := filepath.Join(s.saved, name)
	old, oldErr := os.ReadFile(path)
	text, err := s.driver.Config(ctx, id)
	if errors.Is(err, errdefs.ErrNotFound) && oldErr == nil {
		// An earlier attempt saved the configuration, and then destroyed the VM.
		r := step.Done(false, "VM %d no longer exists; its configuration was saved in %s", id.GetVmid(), path)
		r.Learned.Config = old
		return r, nil
	}
	if err != nil {
		return nil, err
	}

	changed := oldErr != nil || string(old) != string(text)
	if changed {
		if err := os.MkdirAll(s.saved, 0o700); err != nil {
			return nil, err
		}
		if err := durable.Write(path, text); err != nil {
			return nil, fmt.Errorf("save the configuration of VM %d: %w", id.GetVmid(), err)
		}
	}

	r := step.Done(changed, "saved the configuration of VM %d in %s", id.GetVmid(), path)
	r.Learned.Config = text
	return r, nil
}
