package dispatch

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// disks prepares the steps that move disks out of a guest's VM and back. A placeholder VM has the data disks during a
// recreation. A rollback-disk VM has an old system disk, for hlctl guests undo.
type disks struct {
	run    *run
	guests *guestRecords
}

// fillPlaceholder adds the placeholder VM and the disks to move.
func (d *disks) fillPlaceholder(s *homelabv1.Step, req *agentv1.RunRequest) error {
	rec := d.guests.get(s.GetGuest())
	have := rec.Placeholder
	seen, err := mark.Parse(d.run.PlaceholderVM(s).GetMark())
	switch {
	case err == nil && seen.Guest == mark.RetiredName(s.GetGuest()):
		req.Holder = d.run.fleet.Signer.Identity(records.Guest{Name: seen.Guest, VMID: s.GetHolderVmid(), UUID: s.GetHolderUuid(), Generation: seen.Generation})
		return nil
	case err == nil && seen.Guest == assess.PlaceholderName(s.GetGuest()): // a guest may have several placeholder VMs, but its record names one
		rec.Name = s.GetGuest()
		rec.Placeholder = records.PlaceholderVM{VMID: s.GetHolderVmid(), UUID: s.GetHolderUuid(), Generation: seen.Generation}
	case s.GetHolderVmid() == 0:
		return errdefs.Errorf(errdefs.ErrInvalid, "%s names no placeholder VM", s.GetId())
	case have.UUID != "" && have.VMID == s.GetHolderVmid() && (s.GetHolderUuid() == "" || s.GetHolderUuid() == have.UUID):
	default:
		return errdefs.Errorf(errdefs.ErrRefused, "the placeholder VM of %s is recorded as VM %d (%s), but the step is for VM %d (%s)",
			s.GetGuest(), have.VMID, have.UUID, s.GetHolderVmid(), s.GetHolderUuid())
	}

	req.Holder = d.run.fleet.Signer.PlaceholderIdentity(rec)
	req.DataDisks = d.dataDisks(s.GetGuest(), s.GetSlots())
	return nil
}

// fillRollbackDiskVM adds the rollback-disk VM of the guest's present or an earlier system disk.
func (d *disks) fillRollbackDiskVM(s *homelabv1.Step, req *agentv1.RunRequest) error {
	if action.Of(s.GetAction()).Check != action.MayDestroy { // in a destroy, DataDisks names the disks that were moved before
		req.DataDisks = []*homelabv1.Disk{{Slot: s.GetKept().GetSlot(), Storage: s.GetKept().GetStorage(), SizeBytes: s.GetKept().GetSizeBytes()}}
	}
	k := d.guests.get(s.GetGuest()).RollbackDiskVM
	if s.GetHolderUuid() != "" {
		var err error
		if k, err = d.run.ObservedRollbackDiskVM(s); err != nil {
			return err
		}
	}
	req.Holder = d.run.fleet.Signer.Identity(records.Guest{Name: k.Name, VMID: k.VMID, UUID: k.UUID, Generation: k.Generation})
	return nil
}

// fillRename adds the old and the new identity of a placeholder VM or a rollback-disk VM.
func (d *disks) fillRename(s *homelabv1.Step, req *agentv1.RunRequest) error {
	req.Renamed, req.Holder = d.run.fleet.Signer.RenameIdentities(d.run.PlaceholderVM(s), s.GetWas(), s.GetGuest())
	if req.GetHolder() == nil {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d on %s has no retained disk of %s", s.GetHolderVmid(), s.GetHost(), s.GetWas())
	}
	return nil
}

// fillUndo adds the earlier system disk that the guest gets back, and the guest as it is with that disk.
func (d *disks) fillUndo(s *homelabv1.Step, req *agentv1.RunRequest) (err error) {
	if err = d.fillRollbackDiskVM(s, req); err == nil {
		req.Want, err = d.run.guestWant(d.guests.get(s.GetGuest()))
	}
	return err
}

// dataDisks returns one disk for each distinct slot. Storage and size come from the guest's record, else from the
// Spec, else they stay empty.
func (d *disks) dataDisks(guest string, slots []string) []*homelabv1.Disk {
	sp := d.run.sp
	known := d.guests.get(guest).DataDisks
	if g := sp.Guests[guest]; g != nil && sp.Hosts[g.Host] != nil {
		known = append(slices.Clone(known), records.DataDisks(sp, g)...)
	}

	slices.Sort(slots)
	var list []*homelabv1.Disk
	for _, slot := range slices.Compact(slots) {
		disk := &homelabv1.Disk{Slot: slot}
		if i := slices.IndexFunc(known, func(k records.Disk) bool { return k.Slot == slot }); i >= 0 {
			disk.Storage = known[i].Storage
			disk.SizeBytes = known[i].Size
		}
		list = append(list, disk)
	}
	return list
}

func slotsOf(disks []records.Disk) []string {
	var slots []string
	for _, d := range disks {
		slots = append(slots, d.Slot)
	}
	return slots
}
