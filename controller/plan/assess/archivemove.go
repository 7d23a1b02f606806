package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// Between hosts of different PVE clusters, a guest moves through an archive on backups.storage.

// ArchiveMoveOf returns what such a move copies, and what ties the VM to its host. The Target must answer.
func (st *State) ArchiveMoveOf(g *Guest) *Migration {
	r := &Migration{g: g, sparse: true, planned: map[string]string{}}
	r.checkDevices()
	r.checkMappings(st)
	r.checkSnippets(st.Desired.Fleet)
	for _, volid := range r.ForeignSnippets {
		r.refuse(remediation.Manual("copy the file to "+g.Target.Name), "the VM does not start without %s, which no backup has", volid)
	}

	excluded := st.ExcludedSlots(g)
	for _, d := range g.VM.GetDrives() {
		switch {
		case isCloudInit(d), d.GetSlot() == "", parse.IsUnusedSlot(d.GetSlot()), slices.Contains(excluded, d.GetSlot()):
		case d.GetCdrom():
			r.refuse(r.removeDriveFix(d, "to eject it", "--"+d.GetSlot()+" none,media=cdrom"), "no backup has its CD %s", d.GetVolid())
		case strings.HasPrefix(d.GetVolid(), "/"):
			r.refuse(r.removeDriveFix(d, "to detach it", "--delete "+d.GetSlot()), "%s is a device or file of %s", describeDrive(d), g.Host.Name)
		default:
			r.local = append(r.local, d)
		}
	}

	saved := &homelabv1.Archive{Disks: map[string]string{}}
	for _, d := range r.local {
		saved.Disks[d.GetSlot()] = parse.Storage(d.GetVolid())
	}
	storages, moves := storagesForMove(g, saved)
	for _, from := range saved.GetDisks() {
		r.planned[from] = from
		if moves {
			r.planned[from] = storages[0]
		}
	}
	return r
}

// storagesForMove is storagesForRestore, unless the Spec gives all disks one storage on the Target. Proxmox takes only one storage.
func storagesForMove(g *Guest, a *homelabv1.Archive) (storages []string, moves bool) {
	for slot := range a.GetDisks() {
		if storage, ok := g.Target.Want.Storage(cmp.Or(storageKind(g, slot), KindDisks)); ok && !slices.Contains(storages, storage) {
			storages = append(storages, storage)
		}
	}
	if len(storages) == 1 {
		return storages, true
	}
	return storagesForRestore(g.Target, a)
}

// ExcludedSlots returns the disks of a guest's VM that a backup lacks once this apply has changed the VM's settings.
func (st *State) ExcludedSlots(g *Guest) (slots []string) {
	wanted := map[string]string{}
	for _, c := range st.BackupChanges(g) {
		slot, _ := strings.CutSuffix(c.GetSetting(), ".backup")
		wanted[slot] = c.GetTo()
	}

	for _, d := range diskslot.AllDisks(g.VM.GetHardware()) {
		to := spec.Backup(cmp.Or(wanted[d.GetSlot()], wanted["backup"]))
		if to == spec.BackupExclude || (to == "" && d.GetBackup() == homelabv1.Backup_BACKUP_EXCLUDE) {
			slots = append(slots, d.GetSlot())
		}
	}
	return slots
}

// BackupChanges returns the changes to what the backups of a guest include.
func (st *State) BackupChanges(g *Guest) []*homelabv1.Change {
	return xslices.Filter(st.Drift(g).Hardware(), func(c *homelabv1.Change) bool { return strings.HasSuffix(c.GetSetting(), "backup") })
}

// estimateUsage returns the bytes of a disk that are in use. Without the guest's own figure, its storage gives an upper bound.
func (g *Guest) estimateUsage(d *homelabv1.Drive) int64 {
	for _, m := range g.System().GetMounts() {
		if m.GetSlot() == d.GetSlot() && m.GetSizeBytes() > 0 {
			return m.GetUsedBytes()
		}
	}
	if s := g.Host.Storages[parse.Storage(d.GetVolid())]; s.GetTotalBytes() > 0 {
		return min(d.GetSizeBytes(), s.GetTotalBytes()-s.GetFreeBytes())
	}
	return d.GetSizeBytes()
}

const (
	// MoveRate is the assumed speed of a backup and of a restore in bytes per second: that of a gigabit network.
	MoveRate = 100_000_000
	// moveOverhead is the assumed time for a guest's stop and start.
	moveOverhead = 2 * time.Minute
)

// EstimateMove returns the bytes that a move through an archive copies, and how long the guest is down.
func (r *Migration) EstimateMove() (bytes int64, down time.Duration) {
	for _, d := range r.local {
		bytes += r.g.estimateUsage(d)
	}
	return bytes, moveOverhead + 2*time.Duration(bytes/MoveRate)*time.Second
}

// CheckSharedArchives returns why a guest's host and its Target are not proven to see the same archives on backups.storage.
func (st *State) CheckSharedArchives(g *Guest) blocker.Reason {
	name := st.Spec.BackupStorage()
	share := remediation.Manual(fmt.Sprintf("in Proxmox, add the same NAS or Backup Server to %s and %s under one name", g.Host.Name, g.Target.Name)).
		FollowedBy(st.EditKeyFix("backups.storage", "then set backups.storage to that name"))
	here := backupStorage(st, g.Host, name)
	there := backupStorage(st, g.Target, name)
	hasCommonArchive := slices.ContainsFunc(here.list.Archives, func(a *homelabv1.Archive) bool { return there.list.Has(a.GetVolid()) })

	switch {
	case name == "":
		return blocker.Refused("a guest with data moves between standalone hosts through backups.storage, which is not set").With(share)
	case here.Storage == nil:
		return blocker.Refused(g.Host.Name + " has no storage " + name + " for backups").With(share)
	case there.Storage == nil:
		return blocker.Refused(g.Target.Name + " has no storage " + name + " for backups").With(share)
	case here.list.Failure != "" || there.list.Failure != "" || here.list.Listed.IsZero() || there.list.Listed.IsZero():
		text := human.Join(": ", "storage "+name+" could not be listed on both hosts", cmp.Or(here.list.Failure, there.list.Failure))
		return blocker.Skipped(text).With(remediation.Apply.To("once that storage responds"))
	case !hasCommonArchive && (here.GetSource() == "" || here.GetSource() != there.GetSource()):
		return blocker.Refused(fmt.Sprintf("%s and %s are not known to see the same archives on storage %s", g.Host.Name, g.Target.Name, name)).
			With(share, remediation.CreateBackup.To("if they do, prove it with a backup").Then(remediation.Apply))
	}
	return blocker.Reason{}
}

// CheckOtherJobs refuses a move if a job of others would go on saving the retired VM beside the archives of the guest.
func (st *State) CheckOtherJobs(g *Guest) blocker.Reason {
	ours := []string{st.BackupJobID(), backupjob.ID(st.Spec.Was, st.Desired.JobSalt)}
	own := backupStorage(st, g.Host, st.Spec.BackupStorage())
	for _, job := range g.selectingJobs() {
		sameSource := own.GetSource() != "" && own.GetSource() == g.Host.Storages[job.GetStorage()].GetSource()
		if (job.GetStorage() == own.GetName() || sameSource) && !slices.Contains(ours, job.GetId()) {
			text := fmt.Sprintf("the job %s on %s would go on saving the old VM to %s, and could prune the guest's backups", job.GetId(), g.Host.Name, job.GetStorage())
			return blocker.Refused(text).With(remediation.Manual(fmt.Sprintf("take VM %d out of that job, under Datacenter > Backup", g.VMID)).Then(remediation.Apply))
		}
	}
	return blocker.Reason{}
}

// ChooseVMIDForMove returns the VMID of a guest on its Target: the present one if that is free there.
func (cp *Capacity) ChooseVMIDForMove(g *Guest) (int32, blocker.Reason) {
	if !g.Target.HasVMID(g.VMID) && !slices.Contains(g.Target.Obs.GetLeftoverVmids(), g.VMID) {
		return g.VMID, blocker.Reason{}
	}
	if g.Want.VMID != 0 {
		return 0, blocker.Refused(fmt.Sprintf("VMID %d is in use on %s", g.VMID, g.Target.Name)).With(
			cp.st.EditKeyFix("guests."+g.Name+".vmid", "to get another VMID, remove guests.%s.vmid", g.Name), remediation.Orphans.To("if a move has left that VM, see"))
	}
	if vmid := cp.VMIDs.reserveNext(); vmid != 0 {
		return vmid, blocker.Reason{}
	}
	return 0, blocker.Refused(cp.st.NoFreeVMIDText())
}

// FindMoveArchive returns the archive that has all data of a moving guest, as the guest's host lists it, or nil.
func (st *State) FindMoveArchive(g *Guest) *homelabv1.Archive {
	notes := backupjob.ManualNotes(st.Desired.JobSalt, g.MoveTag())
	for _, a := range backupStorage(st, g.Host, st.Spec.BackupStorage()).archives(g.VMID) {
		if a.GetUuid() == g.UUID && a.GetMark() == g.VM.GetMark() && backupjob.HasNotesOf(a, notes) {
			return a
		}
	}
	return nil
}

// PrepareMoveRestore returns how the archive of a move is restored on the guest's Target, or why it cannot be.
func (st *State) PrepareMoveRestore(g *Guest, a *homelabv1.Archive) (*homelabv1.VmRestore, blocker.Reason) {
	next := st.AtTarget(g)
	next.Archive = &GuestArchive{Archive: a}
	restore := &homelabv1.VmRestore{Archive: a.GetVolid(), Mark: a.GetMark(), HostAccess: next.Archive.restoredAccess(), StaysOff: true}
	restore.Storages, restore.MovesDisks = storagesForMove(g, a)

	if !backupStorage(st, g.Target, st.Spec.BackupStorage()).list.Has(a.GetVolid()) {
		return nil, blocker.Refused(g.Target.Name + " does not see " + a.GetVolid())
	}
	for _, setting := range restore.GetHostAccess() { // whoever can write to the storage can copy a tag
		if !g.hasSetting(setting) {
			return nil, blocker.Refused(a.GetVolid() + " has a setting that the VM lacks: " + setting)
		}
	}
	return restore, cmp.Or(st.CheckCopiesAllDisks(g, slices.Collect(maps.Keys(a.GetDisks()))), checkRestoreSpace(next, restore))
}

// CheckCopiesAllDisks refuses an archive or a copy that has only these slots, and lacks a disk that the move must bring along.
func (st *State) CheckCopiesAllDisks(g *Guest, slots []string) blocker.Reason {
	for _, d := range st.ArchiveMoveOf(g).local {
		if !slices.Contains(slots, d.GetSlot()) {
			return blocker.Refused("the backup lacks " + describeDrive(d))
		}
	}
	return blocker.Reason{}
}

// hasSetting reports whether the guest's VM has a setting of Archive.host_access.
func (g *Guest) hasSetting(setting string) bool {
	hw := g.VM.GetHardware()
	asSpec := &Guest{Want: &spec.Guest{PCI: hw.GetPci(), USB: hw.GetUsb(), HookScript: hw.GetHookscript(), Options: hw.GetOptions()}}
	key, value, _ := strings.Cut(setting, ": ")
	return specAllows(asSpec, key, value) || slices.Contains(g.VM.GetOtherSettings(), setting)
}
