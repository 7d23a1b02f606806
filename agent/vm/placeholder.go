package vm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// vmPair is the current state of a guest's VM and its placeholder VM. Either is nil if it does not exist.
type vmPair struct{ vm, placeholder *homelabv1.VirtualMachine }

// readPair reads both VMs. It returns an error if another VM has one of their VMIDs.
func (s *placeholders) readPair(ctx context.Context, req *agentv1.RunRequest) (vmPair, *driverv1.ObserveResponse, error) {
	id := req.GetWant().GetIdentity()
	placeholder := req.GetHolder()
	var p vmPair
	vm, seen, err := s.guests.FindAnyVM(ctx, id.GetVmid())
	if err != nil {
		return p, nil, err
	}
	p.vm = vm
	for _, vm := range seen.GetVms() {
		if vm.GetVmid() == placeholder.GetVmid() {
			p.placeholder = vm
		}
	}

	if p.vm != nil {
		if err := guest.CheckIdentity(p.vm, id); err != nil {
			return p, seen, err
		}
	}
	if p.placeholder != nil && !p.placeholder.GetHalfBuilt() {
		if err := guest.CheckIdentity(p.placeholder, placeholder); err != nil {
			return p, seen, err
		}
	}
	return p, seen, nil
}

// volumeInSlot returns the volume or the path of the VM's disk in a slot, or "" if there is none. It ignores a Kubernetes volume, and a
// system disk of another VMID.
func volumeInSlot(vm *homelabv1.VirtualMachine, slot string) string {
	for _, v := range vm.GetVolumes() {
		if v.GetSlot() == slot && !parse.IsForeign(v.GetVolid(), vm.GetVmid()) {
			return v.GetVolid()
		}
	}
	return borrowedInSlot(vm, slot)
}

// borrowedInSlot is volumeInSlot for the disks that the VM does not own.
func borrowedInSlot(vm *homelabv1.VirtualMachine, slot string) string {
	for _, d := range parse.BorrowedDrives(vm) {
		if d.GetSlot() == slot {
			return d.GetVolid()
		}
	}
	return ""
}

// storagesAt returns the storages of the VM's own volumes in the slots of disks.
func storagesAt(vm *homelabv1.VirtualMachine, disks []*homelabv1.Disk) []string {
	var there []*homelabv1.Disk
	for _, d := range disks {
		if volid := volumeInSlot(vm, d.GetSlot()); volid != "" && borrowedInSlot(vm, d.GetSlot()) == "" {
			there = append(there, &homelabv1.Disk{Storage: storageOf(volid)})
		}
	}
	return storagesOf(there...)
}

// disksToMove returns the data disks that still have to move from one VM to the other. It refuses the
// whole move if a disk is in both VMs or in neither.
func (p vmPair) disksToMove(disks []*homelabv1.Disk, from, to *homelabv1.VirtualMachine) (rest []*homelabv1.Disk, err error) {
	for _, d := range disks {
		here := volumeInSlot(from, d.GetSlot()) != ""
		there := volumeInSlot(to, d.GetSlot()) != ""
		switch {
		case parse.IsUnusedSlot(d.GetSlot()): // a detached disk moves to any free unusedN slot
			if here {
				rest = append(rest, d)
			}
		case here && there && volumeInSlot(from, d.GetSlot()) != borrowedInSlot(to, d.GetSlot()):
			return nil, errdefs.Errorf(errdefs.ErrRefused, "both VM %d and VM %d have a disk %s, so none is moved; give one of them another slot in Proxmox",
				from.GetVmid(), to.GetVmid(), d.GetSlot())
		case !here && !there:
			return nil, errdefs.Errorf(errdefs.ErrRefused, "data disk %s is neither in the guest nor in its placeholder VM, so nothing is done; look for it: qm config, pvesm list %s", d.GetSlot(), d.GetStorage())
		case here:
			rest = append(rest, d)
		}
	}
	return rest, nil
}

// checkMovable checks that disks can be moved: both VMs must be stopped, and the disks' storages
// active.
func (p vmPair) checkMovable(o *homelabv1.Observation, from *homelabv1.VirtualMachine, disks []*homelabv1.Disk) error {
	for _, vm := range []*homelabv1.VirtualMachine{p.vm, p.placeholder} {
		if vm != nil && vm.GetPower() != homelabv1.Power_POWER_STOPPED {
			return errdefs.Errorf(errdefs.ErrRefused, "VM %d is %s; its disks are moved when it is stopped", vm.GetVmid(), guest.PowerText(vm))
		}
	}
	for _, d := range disks {
		if borrowedInSlot(from, d.GetSlot()) != "" {
			continue // only its line moves
		}
		if _, err := host.UsableStorage(o, storageOf(volumeInSlot(from, d.GetSlot())), ""); err != nil {
			return fmt.Errorf("data disk %s: %w", d.GetSlot(), err)
		}
	}
	return nil
}

// storageOf returns the storage part of a volume id.
func storageOf(volid string) string {
	name, _, _ := strings.Cut(volid, ":")
	return name
}

// detach moves the data disks to the guest's placeholder VM, and verifies that they arrived. Destroying
// the guest's VM then cannot affect them.
func (s *placeholders) detach(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	p, seen, err := s.readPair(ctx, req)
	if err != nil {
		return nil, err
	}
	disks, err := p.disksToMove(req.GetDataDisks(), p.vm, p.placeholder)
	if err != nil {
		return nil, err
	}

	if len(disks) > 0 {
		o := s.observe()
		if err := host.CheckReady(o); err != nil {
			return nil, err
		}
		if err := p.checkMovable(o, p.vm, disks); err != nil {
			return nil, err
		}
		if err := s.ensurePlaceholder(ctx, req, p, seen, e); err != nil {
			return nil, err
		}
		if err := s.tagUnnamedDisks(ctx, req, p.placeholder, e); err != nil {
			return nil, err
		}
		if err := s.takeDisks(ctx, req, p.vm, disks, e); err != nil {
			return nil, err
		}
	}

	if p, _, err = s.readPair(ctx, req); err != nil {
		return nil, err
	}
	if p.placeholder != nil && !p.placeholder.GetHalfBuilt() {
		if err := s.closeIntentOf(req.GetHolder()); err != nil {
			return nil, err
		}
	}

	r := step.Done(len(disks) > 0, "the data disks are in placeholder VM %d: %s", req.GetHolder().GetVmid(), strings.Join(slotsOf(req.GetDataDisks()), ", "))
	if action.VariantOf(req.GetStep()).OnRetainedDisk() {
		r.Text = fmt.Sprintf("the system disk is retained in VM %d", req.GetHolder().GetVmid())
		r.Text += s.setBackup(ctx, req.GetHolder(), p.placeholder, &homelabv1.Hardware{ExcludeFromBackup: true}, e)
	}
	for _, d := range req.GetDataDisks() {
		if parse.IsUnusedSlot(d.GetSlot()) {
			continue // the driver has already verified this move
		}
		volid := volumeInSlot(p.placeholder, d.GetSlot())
		if volid == "" {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "data disk %s is missing from placeholder VM %d; see: qm config %d", d.GetSlot(), req.GetHolder().GetVmid(), req.GetHolder().GetVmid())
		}
		r.Learned.Held = append(r.Learned.Held, &homelabv1.Disk{Slot: d.GetSlot(), Storage: parse.Storage(volid), SizeBytes: sizeOf(p.placeholder, d)})
	}
	return r, nil
}

// tagUnnamedDisks writes into the placeholder VM which of the step's disks return without being in the Spec. It also removes the tags that
// earlier disks have left for the other slots of the step. placeholder is nil if that VM is new.
func (s *placeholders) tagUnnamedDisks(ctx context.Context, req *agentv1.RunRequest, placeholder *homelabv1.VirtualMachine, e step.Emit) error {
	tags := slices.Clone(placeholder.GetTags())
	for _, slot := range slotsOf(req.GetDataDisks()) {
		tags = slices.DeleteFunc(tags, func(tag string) bool { return tag == diskslot.ReturnTag(slot) })
		if slices.Contains(req.GetStep().GetUnnamedSlots(), slot) {
			tags = append(tags, diskslot.ReturnTag(slot))
		}
	}
	slices.Sort(tags)
	if slices.Equal(tags, placeholder.GetTags()) {
		return nil
	}

	request := &driverv1.UpdateRequest{
		Identity: req.GetHolder(), Hardware: &homelabv1.Hardware{Tags: tags}, Settings: []string{"tags"}, Deadline: step.Remaining(ctx),
	}
	if _, err := step.ChangeVM(ctx, s.driver.Update, request, e); err != nil {
		return fmt.Errorf("placeholder VM %d: %w", req.GetHolder().GetVmid(), err)
	}
	return nil
}

// takeDisks moves disks from the guest's VM to the placeholder VM. A VM must not start with its host while a data disk is away. The
// setting is off only while the placeholder VM exists, so that the step which removes that VM can always restore the setting.
func (s *placeholders) takeDisks(ctx context.Context, req *agentv1.RunRequest, vm *homelabv1.VirtualMachine, disks []*homelabv1.Disk, e step.Emit) error {
	if err := s.setOnboot(ctx, req, vm, req.GetStep().Onboot, e); err != nil {
		return err
	}
	moveErr := s.moveDisks(ctx, req.GetWant().GetIdentity(), req.GetHolder(), disks, false, e)
	if !errors.Is(moveErr, errdefs.ErrRefused) {
		return moveErr
	}

	// If Proxmox has refused the first disk, the VM stays as it was.
	now, _, err := s.readPair(ctx, req)
	hasLeft := func(d *homelabv1.Disk) bool { return volumeInSlot(now.vm, d.GetSlot()) == "" }
	if err != nil || slices.ContainsFunc(req.GetDataDisks(), hasLeft) {
		return moveErr
	}
	return errors.Join(moveErr, s.setOnboot(ctx, req, now.vm, new(vm.GetOnboot()), e))
}

// setOnboot sets whether the guest's VM starts with its host, unless onboot is nil.
func (s *placeholders) setOnboot(ctx context.Context, req *agentv1.RunRequest, vm *homelabv1.VirtualMachine, onboot *bool, e step.Emit) error {
	if onboot == nil || *onboot == vm.GetOnboot() {
		return nil
	}

	request := &driverv1.UpdateRequest{
		Identity: req.GetWant().GetIdentity(), Hardware: &homelabv1.Hardware{Onboot: *onboot}, Settings: []string{"onboot"}, Deadline: step.Remaining(ctx),
	}
	_, err := step.ChangeVM(ctx, s.driver.Update, request, e)
	return err
}

// setBackup includes a VM's system disk in backups, or excludes it, as want says. A failure is only a remark for the
// step's result: the disk has moved, and the next plan shows a guest's wrong setting.
func (s *placeholders) setBackup(ctx context.Context, id *homelabv1.Identity, vm *homelabv1.VirtualMachine, want *homelabv1.Hardware, e step.Emit) (remark string) {
	slot := vm.GetHardware().GetSystemDisk().GetSlot()
	if slot == "" {
		return ""
	}
	hw := &homelabv1.Hardware{ExcludeFromBackup: want.GetExcludeFromBackup(), SystemDisk: &homelabv1.Disk{Slot: slot, Backup: want.GetSystemDisk().GetBackup()}}
	request := &driverv1.UpdateRequest{Identity: id, Hardware: hw, Settings: []string{slot + ".backup"}, Deadline: step.Remaining(ctx)}
	if _, err := step.ChangeVM(ctx, s.driver.Update, request, e); err != nil {
		return fmt.Sprintf("; its backup setting is unchanged: %v", err)
	}
	return ""
}

func slotsOf(disks []*homelabv1.Disk) []string {
	names := make([]string, 0, len(disks))
	for _, d := range disks {
		names = append(names, d.GetSlot())
	}
	return names
}

// sizeOf returns a disk's size from the VM's configuration, or else its requested size.
func sizeOf(vm *homelabv1.VirtualMachine, d *homelabv1.Disk) int64 {
	for _, have := range vm.GetDisks() {
		if have.GetSlot() == d.GetSlot() && have.GetSizeBytes() > 0 {
			return have.GetSizeBytes()
		}
	}
	return d.GetSizeBytes()
}

// moveDisks moves the disks one at a time; the driver verifies each move. If boots is set, it also adds
// them to the target VM's boot order.
func (s *placeholders) moveDisks(ctx context.Context, from, to *homelabv1.Identity, disks []*homelabv1.Disk, boots bool, e step.Emit) error {
	for _, d := range disks {
		e.Progress("moving disks", fmt.Sprintf("moving %s of VM %d to VM %d", d.GetSlot(), from.GetVmid(), to.GetVmid()))
		_, err := step.ChangeVM(ctx, s.driver.MoveDisk, &driverv1.MoveDiskRequest{From: from, To: to, Slot: d.GetSlot(), Boots: boots, Deadline: step.Remaining(ctx)}, e)
		if err != nil {
			return fmt.Errorf("data disk %s: %w", d.GetSlot(), err)
		}
	}
	return nil
}

// ensurePlaceholder creates the placeholder VM if it is missing. It replaces a half-built placeholder if an intent
// proves that it is ours.
func (s *placeholders) ensurePlaceholder(ctx context.Context, req *agentv1.RunRequest, p vmPair, seen *driverv1.ObserveResponse, e step.Emit) error {
	id := req.GetHolder()
	there := p.placeholder
	open := s.intents.Get(id.GetVmid())
	interrupted := open.GetDestroying() && open.GetIdentity().GetGuest() == id.GetGuest()
	if interrupted && (there == nil || isRemnant(there)) {
		// Finish the interrupted destroy of an earlier placeholder.
		if _, err := s.finishDestroy(ctx, open, e); err != nil {
			return err
		}
		var err error
		if there, seen, err = s.guests.FindAnyVM(ctx, id.GetVmid()); err != nil {
			return err
		}
	}

	switch {
	case there != nil && !there.GetHalfBuilt():
		return s.closeIntentOf(id)
	case there != nil:
		intent := s.intents.Get(id.GetVmid())
		if intent == nil || !step.SameVM(intent.GetIdentity(), id) || intent.GetDestroying() {
			return errdefs.Errorf(errdefs.ErrRefused, "VM %d is incomplete and was not created by this host agent, so it is not changed; see: qm config %d", id.GetVmid(), id.GetVmid())
		}
		e.Progress("moving disks", fmt.Sprintf("removing incomplete placeholder VM %d", id.GetVmid()))
		if _, err := step.ChangeVM(ctx, s.driver.Destroy, &driverv1.DestroyRequest{
			Identity: id, HalfBuilt: true, VolumesBefore: intent.GetVolumesBefore(), Storages: intent.GetStorages(), Deadline: step.Remaining(ctx),
		}, e); err != nil {
			return err
		}
		if err := s.intents.Close(id.GetVmid()); err != nil {
			return err
		}
	default:
		if err := guest.CheckVMIDFree(seen, id.GetVmid()); err != nil {
			return err
		}
	}

	intent, err := s.beginCreate(ctx, id, req.GetStep().GetId(), storagesAt(p.vm, req.GetDataDisks()), nil)
	if err != nil {
		return err
	}
	vm, err := step.ChangeVM(ctx, s.driver.CreateHolder, &driverv1.CreateHolderRequest{
		Identity: id, Name: placeholderVMName(id, req.GetStep().GetGuest()), Deadline: step.Remaining(ctx),
	}, e)
	if err != nil {
		if errors.Is(err, errdefs.ErrRefused) {
			err = errors.Join(err, s.cancelCreate(ctx, intent, snippet{}, e))
		}
		return fmt.Errorf("placeholder VM %d: %w", id.GetVmid(), err)
	}

	if err := guest.CheckIdentity(vm, id); err != nil {
		return err
	}
	return s.intents.Close(id.GetVmid())
}

// placeholderVMName returns the name in Proxmox of a guest's placeholder VM.
func placeholderVMName(id *homelabv1.Identity, guest string) string {
	if _, ok := mark.ParseRetainedDisk(id.GetGuest()); ok {
		return "hl-kept-" + guest
	}
	return "hl-holder-" + guest
}

// attach moves the data disks back into the guest's VM, and verifies that they arrived. Then it
// removes the placeholder VM if it is empty.
func (s *placeholders) attach(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	p, _, err := s.readPair(ctx, req)
	if err != nil {
		return nil, err
	}
	if p.vm == nil {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d on this host", req.GetWant().GetIdentity().GetVmid())
	}
	disks, err := p.disksToMove(req.GetDataDisks(), p.placeholder, p.vm)
	if err != nil {
		return nil, err
	}

	if action.VariantOf(req.GetStep()).OnRetainedDisk() {
		if err := s.writeRetainedDiskMetaData(ctx, p.vm, req.GetWant(), req.GetHolder(), e); err != nil {
			return nil, err
		}
	}
	if len(disks) > 0 {
		o := s.observe()
		if err := host.CheckReady(o); err != nil {
			return nil, err
		}
		if err := p.checkMovable(o, p.placeholder, disks); err != nil {
			return nil, err
		}
		if err := s.moveDisks(ctx, req.GetHolder(), req.GetWant().GetIdentity(), disks, action.VariantOf(req.GetStep()).OnRetainedDisk(), e); err != nil {
			return nil, err
		}
		if p, _, err = s.readPair(ctx, req); err != nil {
			return nil, err
		}
	}

	for _, d := range req.GetDataDisks() {
		if volumeInSlot(p.vm, d.GetSlot()) == "" {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "data disk %s is missing from VM %d; see: qm config %d", d.GetSlot(), p.vm.GetVmid(), p.vm.GetVmid())
		}
	}

	if err := s.setOnboot(ctx, req, p.vm, req.GetStep().Onboot, e); err != nil {
		return nil, err
	}
	removed, left, err := s.removePlaceholder(ctx, req, p, e)
	if err != nil {
		return nil, err
	}

	r := step.Done(len(disks) > 0 || removed, "attached the data disks to VM %d: %s%s", p.vm.GetVmid(), strings.Join(slotsOf(req.GetDataDisks()), ", "), left)
	if action.VariantOf(req.GetStep()).OnRetainedDisk() {
		r.Text = fmt.Sprintf("attached the retained system disk to VM %d%s", p.vm.GetVmid(), left)
		r.Text += s.setBackup(ctx, req.GetWant().GetIdentity(), p.vm, req.GetWant().GetHardware(), e)
	}
	r.Learned.Volumes = p.vm.GetVolumes()
	return r, nil
}

// free deletes a guest's retained system disk together with its placeholder VM. The expiry time in the
// placeholder's mark must have passed, and the driver verifies that mark right before the destroy. Before
// that time, and for a placeholder with data disks, the user must have asked for it.
func (s *placeholders) free(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	id := req.GetHolder()
	retained, ok := mark.ParseRetainedDisk(id.GetGuest())
	data := !ok && req.GetNamed()
	if !req.GetNamed() && (!ok || retained.Until.After(s.now())) {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d retains a disk until %s, so it is not deleted", id.GetVmid(), retained.Until.Format(time.DateTime))
	}
	return s.removeVM(ctx, req.GetStep().GetId(), "VM", &driverv1.DestroyRequest{Identity: id, Purge: true, Named: data, Loss: req.GetStep().GetLoss()}, e)
}

// removePlaceholder destroys the placeholder VM if it is empty. A placeholder stays if it has a volume or its
// volumes cannot be listed, and left then says why. removePlaceholder writes an intent first, because an
// interrupted destroy leaves a configuration without a name.
func (s *placeholders) removePlaceholder(ctx context.Context, req *agentv1.RunRequest, p vmPair, e step.Emit) (removed bool, left string, err error) {
	id := req.GetHolder()
	placeholder := p.placeholder
	open := s.intents.Get(id.GetVmid())
	interrupted := open.GetDestroying() && step.SameVM(open.GetIdentity(), id)
	if interrupted && (placeholder == nil || isRemnant(placeholder)) {
		r, err := s.finishDestroy(ctx, open, e)
		return r.GetChanged(), "", err
	}
	if placeholder == nil {
		return false, "", s.closeIntentOf(id)
	}
	if placeholder.GetHalfBuilt() {
		return false, fmt.Sprintf("; incomplete VM %d was not removed", id.GetVmid()), nil
	}

	now, err := s.driver.Inspect(ctx, id.GetVmid())
	if err != nil {
		return false, "", err
	}
	storages := storagesAt(p.vm, req.GetDataDisks())
	if err := filterVolumesByStorage(now, storages); err != nil {
		return false, fmt.Sprintf("; placeholder VM %d was not removed: %v", id.GetVmid(), err), nil
	}

	var has []string
	for _, v := range slices.Concat(now.GetVm().GetVolumes(), placeholder.GetVolumes(), now.GetVolumes()) {
		if !slices.Contains(has, v.GetVolid()) {
			has = append(has, v.GetVolid())
		}
	}
	for _, d := range parse.BorrowedDrives(now.GetVm()) {
		if !slices.Contains(has, d.GetVolid()) {
			has = append(has, d.GetVolid())
		}
	}
	if len(has) > 0 {
		return false, fmt.Sprintf("; placeholder VM %d was not removed, because it has %s", id.GetVmid(), strings.Join(has, ", ")), nil
	}

	if err := s.checkHostReady(); err != nil {
		return false, "", err
	}
	intent := &homelabv1.Intent{Identity: id, Step: req.GetStep().GetId(), At: timestamppb.New(s.now()), Destroying: true, Storages: storages}
	if err := s.intents.Write(intent); err != nil {
		return false, "", err
	}

	// Without a list of losses, the driver refuses if a disk has arrived since the check above.
	err = s.destroyVM(ctx, &driverv1.DestroyRequest{
		Identity: id, KeepSlots: slotsOf(req.GetDataDisks()),
		Purge: action.VariantOf(req.GetStep()).OnRetainedDisk(),
	}, e)
	if err != nil {
		return false, "", fmt.Errorf("placeholder VM %d: %w", id.GetVmid(), err)
	}
	return true, "", s.intents.Close(id.GetVmid())
}
