package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// After its stop, a moving guest is backed up, restored on its Target, retired on its old host, and taken back on the new one. Each of
// these is a plan of its own that does nothing else, and follows from what the hosts show. An ordinary apply then starts the guest.

// continueArchiveMove plans the next phase of a move, and reports whether there is one. A move that cannot go on is left to the
// ordinary rules, which start the guest where it is.
func continueArchiveMove(p *planner) bool {
	if p.policy.heal {
		return false
	}

	for _, g := range p.guests {
		var reason blocker.Reason
		switch {
		case p.HasRetiredOriginal(g):
			reason = takeBackCopy(p, g)
		case g.IsMoving() && !g.Blocked.Blocks():
			reason = advanceMove(p, g)
			if passesByItself(reason) { // such as the nightly job's lock
				p.note(g, reason)
				p.result.Moving = g.Name
				return true
			}
			reason = reason.WithPrefix("the move to " + g.Target.Name + " is given up: ")
		default:
			continue
		}

		if reason.Blocks() {
			p.note(g, reason)
			continue
		}
		p.result.Moving = g.Name
		for _, other := range p.guests {
			if other != g && movesThroughArchive(p, other) {
				p.result.Moves = append(p.result.Moves, other.Name)
			}
		}
		return true
	}
	return false
}

// passesByItself reports whether a reason is Proxmox's work on a VM. A stale lock has a fix.
func passesByItself(reason blocker.Reason) bool {
	return reason.Kind == homelabv1.NoteKind_NOTE_KIND_BUSY && len(reason.Note("", "").GetWaysOut()) == 0
}

// advanceMove plans the backup, the restore or the retirement of a stopped guest, or returns why not.
func advanceMove(p *planner, g *assess.Guest) blocker.Reason {
	if reason := checkMoveCanGoOn(p, g); reason.Blocks() {
		return reason
	}

	archive := p.FindMoveArchive(g)
	switch {
	case p.IsCopyCurrent(g):
		return retireOriginal(p, g)
	case p.CopyOf(g) != nil:
		return retireCopy(p, g)
	case archive != nil:
		return restoreOnTarget(p, g, archive)
	}

	storage := p.Spec.BackupStorage()
	p.add(Decision{Guest: g, Kind: BackUp, Cause: SpecChanged, Reason: "to " + storage + ", for the move to " + g.Target.Name, Details: Details{
		Host: g.Host, Storage: storage, MoveTo: g.Target, ProtectsArchive: p.IsPrunedByOthers(storage),
	}})
	return blocker.Reason{}
}

func restoreOnTarget(p *planner, g *assess.Guest, archive *homelabv1.Archive) blocker.Reason {
	restore, reason := p.PrepareMoveRestore(g, archive)
	vmid, noVMID := p.capacity.ChooseVMIDForMove(g)
	if reason = cmp.Or(reason, noVMID); reason.Blocks() {
		return reason
	}

	next := assess.Migrated(g)
	next.VMID = vmid
	text := fmt.Sprintf("VM %d on %s, from %s", vmid, human.Enumerate(restore.GetStorages()), archive.GetVolid())
	p.add(Decision{Guest: next, Kind: RestoreVM, Cause: SpecChanged, Reason: text, VMRestore: restore, MoveTo: g.Target})
	return blocker.Reason{}
}

// checkRetirement returns why the copy of a moving guest cannot take the place of its VM.
func checkRetirement(p *planner, g *assess.Guest) blocker.Reason {
	if !p.IsCopyCurrent(g) {
		return blocker.Refused("one of the two VMs has run since the backup, or cannot be checked")
	}

	restored := p.CopyOf(g)
	var slots []string
	for _, d := range restored.VM.GetDrives() {
		slots = append(slots, d.GetSlot())
	}
	return cmp.Or(checkChangeable(p, g), checkChangeable(p, restored), p.CheckCopiesAllDisks(g, slots), p.CheckStartable(restored))
}

// retireOriginal takes the guest's VM out of the backup job, and then retires it.
func retireOriginal(p *planner, g *assess.Guest) blocker.Reason {
	jobs := p.BackupJobs(assess.Outlook{Retired: g.Name})
	i := slices.IndexFunc(jobs, func(j *assess.BackupJob) bool { return inventory.PVEKey(j.Host) == inventory.PVEKey(g.Host) })
	reason := checkRetirement(p, g)
	if i >= 0 {
		reason = cmp.Or(reason, jobs[i].Host.Blocked, jobs[i].Unusable)
	}
	if reason.Blocks() {
		return reason
	}

	if i >= 0 {
		keepBackupJob(p, jobs[i], nil)
	}
	text := fmt.Sprintf("VM %d no longer starts at boot, and its copy on %s becomes the guest", g.VMID, g.Target.Name)
	p.add(Decision{Guest: g, Kind: Retire, Cause: SpecChanged, Reason: text, MoveTo: g.Target, Needs: slices.Clone(p.result.Decisions)})
	return blocker.Reason{}
}

// retireCopy gives up the copy that an unfinished move has restored.
func retireCopy(p *planner, g *assess.Guest) blocker.Reason {
	restored := p.CopyOf(g)
	if reason := cmp.Or(p.CheckTwinsStopped(g), restored.Blocked, checkChangeable(p, restored)); reason.Blocks() {
		return reason
	}
	text := fmt.Sprintf("VM %d is left from an unfinished move, and may lack newer data", restored.VMID)
	p.add(Decision{Guest: restored, Kind: Retire, Cause: Cleanup, Reason: text})
	return blocker.Reason{}
}

// retireOutdatedCopies retires the copies of the moves that have gone back.
func retireOutdatedCopies(p *planner) {
	for _, g := range p.guests {
		awaitsRestore := wantsArchive(p, g) && !g.Record.HasCopyOfThisStop() // the original was lost later
		if restored := p.CopyOf(g); restored == nil || !p.Fleet.IsMoveCopy(restored.VM) || (g.VM == nil && !awaitsRestore) || g.Blocked.Blocks() {
			continue
		}
		if reason := retireCopy(p, g); reason.Blocks() {
			p.note(g, reason)
		}
	}
}

// recheckRetirement returns why the VM of a step must not be retired now.
func recheckRetirement(p *planner, g *assess.Guest, s *homelabv1.Step) blocker.Reason {
	if s.GetTarget() == "" || p.HasRetiredOriginal(g) { // the step gives up a copy, or is repeated
		return blocker.Reason{}
	}
	return checkRetirement(p, g)
}

// takeBackCopy gives the copy of a move its own marker, and the start at boot that the original had.
func takeBackCopy(p *planner, g *assess.Guest) blocker.Reason {
	restored := p.CopyOf(g)
	if reason := cmp.Or(restored.Blocked, checkChangeable(p, restored)); reason.Blocks() {
		return reason
	}

	d := Decision{Guest: restored, Kind: Reclaim, Cause: SpecChanged, Reason: fmt.Sprintf("VM %d on %s is the guest now", restored.VMID, restored.Host.Name)}
	d.MoveTo = restored.Host
	if restored.VMID != g.Record.VMID {
		d.FormerVMID = g.Record.VMID
	}
	p.add(d)
	return blocker.Reason{}
}
