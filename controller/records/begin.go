package records

import (
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// StepInput holds what only the caller knows, or can draw at random, when a step begins.
type StepInput struct {
	Now time.Time
	// UUID is for a VM that the step creates: the guest's, a placeholder or a rollback-disk VM. All attempts of a create pass the same one.
	// For the stop of a move, it is the ID of that move.
	UUID string
	// NewMAC returns an address that nothing has.
	NewMAC func() string
	// VM is needed only for a create.
	VM NewVM
}

// RecordStepStart returns what must be stored before a step is sent. Every further attempt then makes the same VM, placeholder VM or
// interface, and the next run finishes what was interrupted.
func (r *Run) RecordStepStart(s *homelabv1.Step, known Lookup, b StepInput) ([]Write, error) {
	writes, err := r.writesBeforeStep(s, known, b)
	return slices.Concat(r.recordOutage(s, known, b.Now), writes, r.recordPendingCommands(s, known)), err
}

func (r *Run) writesBeforeStep(s *homelabv1.Step, known Lookup, b StepInput) ([]Write, error) {
	if subject := action.Of(s.GetAction()).Subject; (subject != action.VM && subject != action.Cluster) || RenamesPlaceholder(s) {
		return nil, nil
	}

	guest := s.GetGuest()
	rec, recorded := known(guest)
	var writes []Write
	if recorded {
		writes = r.recordIntent(s, rec, b)
	}

	inSpec := r.sp.Guests[guest]
	joinsAsNew := recorded && !rec.Lifecycle().InCluster() && inSpec != nil && inSpec.IsK3sNode()
	switch a := s.GetAction(); {
	case a == homelabv1.Action_ACTION_CREATE:
		return append(writes, Write{Guest: guest, Change: r.recordCreation(s, b)}), nil
	case a == homelabv1.Action_ACTION_CHANGE:
		return append(writes, Write{Guest: guest, Change: r.recordPendingSettings(s, b)}), nil
	case action.VariantOf(s).Renames():
		renamed, err := renamedRecord(s, known)
		return append(writes, Put(renamed)), err
	case a == homelabv1.Action_ACTION_UPDATE && !action.LiveOnly(s.GetChanges()):
		// The next run finishes an interrupted update, even if the files no longer differ.
		return append(writes, Update(guest, func(rec *Guest) { rec.Updating = true })), nil
	case action.Of(a).Joins && joinsAsNew:
		return append(writes, Update(guest, func(rec *Guest) { rec.addAppliedK3sKeys(r.sp, inSpec) })), nil
	case action.VariantOf(s) == action.RestoreSystemDisk:
		undo, err := r.recordUndoStart(s)
		return append(writes, undo), err
	case action.VariantOf(s).OnRetainedDisk() && s.GetHolderUuid() == "" && (a == homelabv1.Action_ACTION_DETACH || a == homelabv1.Action_ACTION_DESTROY):
		return append(writes, newRollbackDiskVM(s, b)), nil
	case a == homelabv1.Action_ACTION_DETACH && !action.VariantOf(s).OnRetainedDisk() && needsPlaceholder(s, rec):
		return append(writes, Update(guest, func(rec *Guest) {
			rec.Placeholder = PlaceholderVM{VMID: s.GetHolderVmid(), UUID: b.UUID, Generation: rec.Generation}
		})), nil
	}
	return writes, nil
}

// recordIntent records that a step is part of a recreation, or stops the guest. If the run is interrupted, the next run
// then finishes the recreation, or starts the guest instead of recreating it.
func (r *Run) recordIntent(s *homelabv1.Step, rec Guest, b StepInput) []Write {
	guest := s.GetGuest()
	info := action.Of(s.GetAction())
	switch recreated := r.Recreates(guest); {
	case !recreated && info.StopsVM && !r.Purges(guest):
		return []Write{Update(guest, func(rec *Guest) {
			rec.StoppedByHomelab = true
			rec.Restarting = r.StepOf(guest, homelabv1.Action_ACTION_START) != nil
			rec.InterimStop = r.purpose.Reboots || r.StepOf(guest, homelabv1.Action_ACTION_DESTROY) != nil || action.IsOfMove(s)
			rec.StartFailure = ""
			rec.Move.ID = ""
			if action.IsOfMove(s) {
				rec.Move.ID = b.UUID
				rec.Move.Onboot = r.VM(s).GetOnboot() || rec.Move.OnbootOff
				rec.Move.OnbootOff = rec.Move.Onboot
			}
		})}
	case recreated && !rec.Recreating && info.Disruptive:
		return []Write{Update(guest, func(rec *Guest) {
			rec.Recreating = true
			rec.Found = r.VM(s).GetHardware()
		})}
	}
	return nil
}

// recordPendingSettings records the MAC of a new interface, and both the old and the new settings. Until the result arrives, the VM may have
// either, and either must be removed when it leaves the Spec.
func (r *Run) recordPendingSettings(s *homelabv1.Step, b StepInput) Change {
	return func(rec *Guest) error {
		inSpec := r.sp.Guests[s.GetGuest()]
		have := r.VM(s).GetHardware()
		if inSpec == nil || (have == nil && slices.ContainsFunc(s.GetChanges(), needsHardware)) {
			return errdefs.Errorf(errdefs.ErrRefused, "the settings of guest %s are unknown", s.GetGuest())
		}

		if have != nil {
			rec.GuestSettings = change.WithoutRemovedNICs(rec.GuestSettings, len(have.GetNics()))
		}
		g := rec.AsCreated(inSpec)
		rec.MACs = assignMACs(g, rec.MACs, b.NewMAC)
		want, err := change.Hardware(r.sp, r.sp.Hosts[s.GetHost()], g, rec.MACs, rec.MemoryBytes)
		if err != nil {
			return err
		}
		rec.Applied = change.Union(want, rec.LastApplied())

		inside := change.GuestSettings(r.sp, inSpec)
		for _, c := range s.GetChanges() {
			if parsed := setting.Parse(c); parsed.IsInGuest() && !parsed.Is(setting.Packages) && rec.GuestSettings != nil {
				name := c.GetSetting()
				rec.GuestSettings[name] = change.MarkSent(name, rec.GuestSettings[name], inside[name])
			}
		}
		return nil
	}
}

// addAppliedK3sKeys records the settings that a join is about to write. If one of them fails the join and leaves the Spec, the
// next join must not take it for the node's own.
func (r *Guest) addAppliedK3sKeys(sp *spec.Spec, g *spec.Guest) {
	applied := k3s.Comparable(k3s.SettingsForRole(g.K3s.Role, sp.K3s.ConfigOf(g.K3s)))
	maps.Copy(applied, r.K3s)
	r.K3s = applied
}

// needsHardware reports whether a change can be made only if the VM's present settings are known.
func needsHardware(c *homelabv1.Change) bool {
	inProxmox := !setting.Parse(c).IsInGuest() && !change.SetsProtection(c) && !setting.Parse(c).ResizesDataDisk()
	return inProxmox || setting.Parse(c).IsAddress()
}

// assignMACs returns a MAC for each interface of a guest: from the Spec, else the one that it had, else a new one.
func assignMACs(g *spec.Guest, had []string, newMAC func() string) []string {
	macs := make([]string, len(g.NICs))
	for i, n := range g.NICs {
		switch {
		case n.MAC != "":
			macs[i] = n.MAC
		case i < len(had) && had[i] != "":
			macs[i] = had[i]
		default:
			macs[i] = newMAC()
		}
	}
	return macs
}

// renamedRecord returns a guest's record under its new name.
func renamedRecord(s *homelabv1.Step, known Lookup) (Guest, error) {
	old, ok := known(s.GetWas())
	if !ok { // an earlier attempt was interrupted
		old, ok = known(s.GetGuest())
	}
	if !ok || old.UUID != s.GetUuid() || old.VMID != s.GetVmid() {
		return old, errdefs.Errorf(errdefs.ErrRefused, "guest %s is not recorded as VM %d (%s)", s.GetWas(), s.GetVmid(), s.GetUuid())
	}
	return old.WithName(s.GetGuest()), nil
}

// needsPlaceholder reports whether a detach creates a placeholder VM that the record does not name yet.
func needsPlaceholder(s *homelabv1.Step, rec Guest) bool {
	recorded := rec.Placeholder.UUID != "" && rec.Placeholder.VMID == s.GetHolderVmid()
	return s.GetHolderVmid() != 0 && s.GetHolderUuid() == "" && !recorded
}

// newRollbackDiskVM records the VM that will retain the present system disk, unless an earlier attempt has recorded one.
func newRollbackDiskVM(s *homelabv1.Step, b StepInput) Write {
	return Update(s.GetGuest(), func(rec *Guest) {
		of := rec.SystemDiskOf(s.GetUuid(), s.GetGeneration())
		old, ok := mark.ParseRetainedDisk(rec.RollbackDiskVM.Name)
		sameDisk := ok && rec.RollbackDiskVM.Generation == of.Generation && old.UUID == of.UUID
		if sameDisk && rec.RollbackDiskVM.VMID == s.GetHolderVmid() && old.Until.After(b.Now) {
			rec.retainSystem(of.Generation, s.GetKept(), b.Now) // the guest may have run since
			return
		}
		name := mark.RetainedDisk{Guest: s.GetGuest(), Until: s.GetKept().GetUntil().AsTime(), UUID: of.UUID, WasK3sNode: rec.Role != ""}.Name()
		rec.RollbackDiskVM = RollbackDiskVM{VMID: s.GetHolderVmid(), UUID: b.UUID, Generation: of.Generation, Name: name, ByUndo: s.GetAction() == homelabv1.Action_ACTION_DETACH}
		rec.retainSystem(of.Generation, s.GetKept(), b.Now)
	})
}

// ObservedRollbackDiskVM returns the rollback-disk VM that a step names. It refuses a VM that retains no disk of the step's guest.
func (r *Run) ObservedRollbackDiskVM(s *homelabv1.Step) (RollbackDiskVM, error) {
	vm := r.PlaceholderVM(s)
	m, err := mark.Parse(vm.GetMark())
	retained, ok := mark.ParseRetainedDisk(m.Guest)
	if err != nil || !ok || retained.Guest != s.GetGuest() {
		return RollbackDiskVM{}, errdefs.Errorf(errdefs.ErrRefused, "VM %d on %s has no retained disk of %s", s.GetHolderVmid(), s.GetHost(), s.GetGuest())
	}
	return RollbackDiskVM{VMID: vm.GetVmid(), UUID: vm.GetUuid(), Name: m.Guest, Generation: m.Generation}, nil
}

// recordUndoStart records the origin of the system disk that the guest gets back, and clears what the record says about the present one.
func (r *Run) recordUndoStart(s *homelabv1.Step) (Write, error) {
	rollbackVM, err := r.ObservedRollbackDiskVM(s)
	retained, _ := mark.ParseRetainedDisk(rollbackVM.Name)
	return Update(s.GetGuest(), func(rec *Guest) {
		rec.Disk = DiskOrigin{UUID: retained.UUID, Generation: rollbackVM.Generation}
		rec.restoreSystem(rollbackVM)
		rec.MachineID = ""
		rec.TrackedSinceCreation = false
		rec.Joined = s.GetRestores()
		rec.ReadyAt = time.Time{}
		// The disk may come from an older image.
		rec.Image = ""
		rec.ImageSHA256 = ""
	}), err
}
