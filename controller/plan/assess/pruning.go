package assess

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// PruningRequest is what the controller knows beside its records when it prunes.
type PruningRequest struct {
	// Listed is the time of the latest listing whose new backups were counted. Uncounted are the uuids for which that has not ended.
	Listed    time.Time
	Uncounted []string
	// IsSpaceCurrent is false shortly after a pruning, while Proxmox may still report the earlier free space.
	IsSpaceCurrent bool
}

// clockSlack is how far in the future an archive may have begun. A later one has a wrong date, and must push no other archive out.
const clockSlack = time.Hour

// origin says who has made an archive, as far as that is proven.
type origin int

const (
	notProven origin = iota
	byJob
	byBackupCreate
)

// originOf proves by an archive's marker and notes that homelab has made it of a guest.
func (st *State) originOf(a *homelabv1.Archive, g *Guest, s jobStorage) origin {
	if a.GetNotes() == "" || a.GetMark() == "" || a.GetVmid() != g.VMID || st.kinshipOf(a, st.lineageOf(g)) == ofStranger {
		return notProven
	}
	if backupjob.IsManual(a, st.Desired.JobSalt) {
		return byBackupCreate
	}

	tag := backupjob.JobTag(st.Desired.JobSalt)
	isWrittenBy := func(template string) bool { return tag.In(template) && backupjob.HasNotesOf(a, template) }
	if isWrittenBy(tag.AddTo("")) || slices.ContainsFunc(s.list.Templates, isWrittenBy) {
		return byJob
	}
	return notProven
}

// PrunableArchives are the archives that homelab has made of one guest, on the storage of its job. Each list is sorted newest first.
type PrunableArchives struct {
	Guest *Guest
	// Host lists the archives.
	Host *inventory.Host
	// Listed is when the host has listed them, or zero if they are unknown.
	Listed time.Time
	// Counted are the archives that the retention applies to, and Held those that stay beside it.
	Counted, Held []*homelabv1.Archive
	// Stale are the archives of a stale copy except for its newest, which may have the last hours before its host died.
	Stale []*homelabv1.Archive
}

// OwnArchives returns the archives of each guest of the job, as the last list has them.
func (j *BackupJob) OwnArchives(st *State) (all []PrunableArchives) {
	for _, g := range j.Guests {
		if len(st.Fleet.Ours[g.Name]) > 1 || j.IsTagCopied(st, g) { // the archives of two VMs or two jobs would look alike
			continue
		}
		all = append(all, j.sortArchives(st, g))
	}
	return all
}

func (j *BackupJob) sortArchives(st *State, g *Guest) PrunableArchives {
	own := PrunableArchives{Guest: g, Host: j.hostOf(g)}
	storage := j.storageOf(st, g)
	if storage.list.Failure == "" && storage.list.Covers(g.VMID) {
		own.Listed = storage.list.Listed
	}

	for _, a := range storage.archives(g.VMID) {
		_, isHeld := st.holdsOf(g)[a.GetVolid()]
		switch {
		case st.originOf(a, g, storage) == notProven && !j.convertsArchive(st, g, a), a.GetAt().AsTime().Sub(st.Now) > clockSlack:
		case isHeld, slices.ContainsFunc(st.wordsOf(a), backupjob.IsHold): // a hold that has ended is taken from the notes first
			own.Held = append(own.Held, a)
		case backupjob.IsPrunable(a):
			own.Counted = append(own.Counted, a)
		}
	}

	stale := xslices.Filter(storage.list.Stale, func(a *homelabv1.Archive) bool {
		return st.originOf(a, g, storage) == byJob && backupjob.IsPrunable(a)
	})
	own.Stale = stale[min(1, len(stale)):]
	return own
}

// WithoutYieldingHolds returns the archives after those holds have ended that give way to the next backup.
func (st *State) WithoutYieldingHolds(own PrunableArchives) PrunableArchives {
	yielding := xslices.Filter(own.Held, func(a *homelabv1.Archive) bool {
		return st.holdsOf(own.Guest)[a.GetVolid()].mayGiveWay() && backupjob.IsPrunable(a)
	})
	own.Counted = slices.Concat(own.Counted, yielding)
	slices.SortStableFunc(own.Counted, func(a, b *homelabv1.Archive) int { return b.GetAt().AsTime().Compare(a.GetAt().AsTime()) })
	return own
}

// Surplus returns the archives that none of the retentions keeps. An archive that lacks a data disk, as after an interrupted
// recreation, pushes out none that has all of them.
func (own PrunableArchives) Surplus(zone *time.Location, retentions ...backupjob.Retention) []*homelabv1.Archive {
	disks := own.Guest.Disks()
	slots := xslices.Without(disks.Wanted(), func(slot string) bool { return slices.Contains(disks.Excluded(), slot) })
	complete := xslices.Filter(own.Counted, func(a *homelabv1.Archive) bool {
		return !slices.ContainsFunc(slots, func(slot string) bool { return !(&GuestArchive{Archive: a}).HasDisk(slot) })
	})

	kept := map[*homelabv1.Archive]bool{}
	for _, r := range retentions {
		for _, archives := range [][]*homelabv1.Archive{own.Counted, complete} {
			unkept := map[*homelabv1.Archive]bool{}
			for _, a := range r.Surplus(archives, zone) {
				unkept[a] = true
			}
			for _, a := range archives {
				kept[a] = kept[a] || !unkept[a]
			}
		}
	}
	return xslices.Without(own.Counted, func(a *homelabv1.Archive) bool { return kept[a] })
}

// IsTagCopied reports whether a person's job writes archives of the guest to the same storage, and with the tag of homelab's job.
func (j *BackupJob) IsTagCopied(st *State, g *Guest) bool {
	return slices.ContainsFunc(j.otherJobsOf(g), func(other *homelabv1.BackupJob) bool {
		return backupjob.JobTag(st.Desired.JobSalt).In(other.GetNotesTemplate())
	})
}

// otherJobsOf returns the other jobs that back up a guest to the job's storage. The guest may be still to be created.
func (j *BackupJob) otherJobsOf(g *Guest) (jobs []*homelabv1.BackupJob) {
	pool := cmp.Or(g.pool(), g.Want.Options[spec.PoolOption])
	for _, other := range j.Host.Obs.GetBackupJobs() {
		isOurs := other.GetId() == j.Want.GetId() || other == j.Former
		if !isOurs && other.GetStorage() == j.Want.GetStorage() && backupjob.Selects(other, g.VMID, j.hostOf(g).Obs.GetNodeName(), pool) {
			jobs = append(jobs, other)
		}
	}
	return jobs
}

// FindHostWithArchive returns a host that can change an archive, and whose last listing has it. It prefers the guest's own host.
func (st *State) FindHostWithArchive(g *Guest, volid string) *inventory.Host {
	for _, h := range slices.Concat([]*inventory.Host{g.Host}, st.Fleet.SortedHosts) {
		if h == nil || h.Obs == nil || h.Blocked.Blocks() {
			continue
		}
		list := backupStorage(st, h, parse.Storage(volid)).list
		if list.Failure == "" && slices.ContainsFunc(list.All(), func(a *homelabv1.Archive) bool { return a.GetVolid() == volid }) {
			return h
		}
	}
	return nil
}

// IsArchiveInUse reports whether a run has a long step, or Proxmox restores a VM on any host.
func (st *State) IsArchiveInUse() bool {
	if slices.ContainsFunc(st.Desired.Claims, records.GuestClaim.IsLong) {
		return true
	}

	for _, h := range st.Fleet.SortedHosts {
		if slices.ContainsFunc(h.Obs.GetVms(), isBeingRestored) {
			return true
		}
	}
	return false
}

func isBeingRestored(vm *homelabv1.VirtualMachine) bool {
	return slices.ContainsFunc(vm.GetTasks(), func(task string) bool { return strings.Contains(task, ":"+parse.RestoreTask+":") })
}

// UnprunedArchives returns the archives of the Spec's present and deleted guests that nobody prunes, oldest first. It omits those that
// are protected, and those that a guest needs.
func (st *State) UnprunedArchives() (all []*homelabv1.UnprunedArchive) {
	byVolid := map[string]*homelabv1.UnprunedArchive{}
	began := map[string]time.Time{}
	for _, list := range st.Desired.Archives {
		if list.Storage != st.Spec.BackupStorage() || list.Failure != "" || st.Desired.Removed[list.Host] {
			continue
		}

		hasNewer := map[int32]bool{}
		for _, a := range slices.Concat(list.Archives, list.Damaged) {
			if st.isUnpruned(a, jobStorage{list: list}, hasNewer[a.GetVmid()]) {
				host := min(list.Host, cmp.Or(byVolid[a.GetVolid()].GetHost(), list.Host))
				byVolid[a.GetVolid()] = &homelabv1.UnprunedArchive{Volid: a.GetVolid(), Host: host, Bytes: a.GetBytes()}
				began[a.GetVolid()] = a.GetAt().AsTime()
			}
			hasNewer[a.GetVmid()] = hasNewer[a.GetVmid()] || a.GetMark() != ""
		}
	}

	return slices.SortedFunc(maps.Values(byVolid), func(a, b *homelabv1.UnprunedArchive) int {
		return cmp.Or(began[a.GetVolid()].Compare(began[b.GetVolid()]), cmp.Compare(a.GetVolid(), b.GetVolid()))
	})
}

func (st *State) isUnpruned(a *homelabv1.Archive, s jobStorage, hasNewer bool) bool {
	name, owner := st.readMarker(a)
	if !(owner.Ours || owner.Replaced) || a.GetProtected() || st.Desired.GuestsOfOtherSpecs[name] {
		return false
	}

	if slices.Contains(s.list.Damaged, a) {
		return true
	}

	for guest, record := range st.Desired.Guests {
		if record.UUID != "" && record.UUID == a.GetUuid() { // the guest may have been renamed
			name = guest
		}
	}
	record, hasRecord := st.Desired.Guests[name]
	g := st.Guest(name)
	switch {
	case !hasRecord:
		return st.Spec.Guests[name] == nil // a guest without a record may need its archives
	case g == nil || st.Desired.GuestsOfOtherSpecs[name]:
		return false
	case g.SpecEntry == nil && record.Lifecycle().VM == records.VMDeleted:
		return true
	}

	isNeeded := (!hasNewer && a.GetVmid() == g.VMID) || g.VM == nil || st.holdsOf(g)[a.GetVolid()] != (hold{})
	return !isNeeded && st.originOf(a, g, s) == notProven && !st.isPrunedByProxmox(g, a)
}

// isPrunedByProxmox reports whether a job with a retention backs up the guest beside an archive.
func (st *State) isPrunedByProxmox(g *Guest, a *homelabv1.Archive) bool {
	return a.GetVmid() == g.VMID && slices.ContainsFunc(g.selectingJobs(), func(job *homelabv1.BackupJob) bool {
		return job.GetStorage() == parse.Storage(a.GetVolid()) && backupStorage(st, g.Host, job.GetStorage()).retentionOf(job).Limit() > 0
	})
}
