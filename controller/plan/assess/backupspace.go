package assess

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// jobStorage is a storage for backups as one host sees it. Its Storage is nil if the host has none with that name.
type jobStorage struct {
	*homelabv1.Storage
	key  string // of its list
	list records.ArchiveList
}

func backupStorage(st *State, h *inventory.Host, name string) jobStorage {
	for key, s := range records.BackupStorages(h.Name, h.Seen.Observation) {
		if s.GetName() == name {
			return jobStorage{s, key, st.Desired.Archives[key]}
		}
	}
	return jobStorage{}
}

func (s jobStorage) isBackupServer() bool { return s.GetType() == "pbs" }

// retentionOf returns the retention by which Proxmox prunes after a job.
func (s jobStorage) retentionOf(job *homelabv1.BackupJob) backupjob.Retention {
	if job.GetSkipsPruning() {
		return backupjob.Retention{}
	}
	return backupjob.ParseRetention(cmp.Or(job.GetRetention(), s.GetRetention()))
}

// archives returns the archives of a VMID in the last list, newest first.
func (s jobStorage) archives(vmid int32) (all []*homelabv1.Archive) {
	for _, a := range s.list.Archives {
		if a.GetVmid() == vmid {
			all = append(all, a)
		}
	}
	return all
}

func (s jobStorage) countPrunable(vmid int32) (n int) {
	for _, a := range s.archives(vmid) {
		if backupjob.IsPrunable(a) {
			n++
		}
	}
	return n
}

// space returns the storage's free and total bytes. While a NAS sleeps, they are those of the last listing. total is 0 if unknown.
func (s jobStorage) space() (free, total int64) {
	if fact.IsYes(s.GetSpaceKnown()) {
		return s.GetFreeBytes(), s.GetTotalBytes()
	}
	return s.list.FreeBytes, s.list.TotalBytes
}

// systemBackupBytes is the assumed size of a system disk in an archive.
const systemBackupBytes = 3 << 30

// nextArchiveBytes estimates the size of a guest's next archive: that of its last one, or else from the usage of its disks.
func (s jobStorage) nextArchiveBytes(g *Guest) int64 {
	if archives := s.archives(g.VMID); len(archives) > 0 && archives[0].GetUuid() == g.UUID && !s.isBackupServer() {
		return archives[0].GetBytes()
	}

	bytes := int64(systemBackupBytes)
	for _, m := range g.System().GetMounts() {
		if !g.excludesFromBackup(m.GetSlot()) {
			bytes += m.GetUsedBytes()
		}
	}
	return bytes
}

// EstimateSpace returns the bytes of one backup of all guests of the job, those of all its archives, and the least free space of its
// storages. free is negative if unknown. all is 0 without a limit, and on a Proxmox Backup Server, which stores only changes.
func (j *BackupJob) EstimateSpace(st *State) (each, all, free int64) {
	free = -1
	for _, g := range j.Guests {
		s := j.storageOf(st, g)
		each += s.nextArchiveBytes(g)
		if limit := j.Retention().Limit(); limit > 0 && !s.isBackupServer() {
			all += st.countCopies(g, limit) * s.nextArchiveBytes(g)
		}
		if bytes, total := s.space(); total > 0 && (free < 0 || bytes < free) {
			free = bytes
		}
	}
	return each, all, free
}

// backupServerReserve is the part of a Proxmox Backup Server that must be free, because the size of its next backup is unknown.
const backupServerReserve = 0.05

// BackupSpace returns the free and the needed space of each storage to which any job backs up the Spec's guests. Proxmox prunes
// a VM's archives after its backup, so the VMs that have reached their retention need room for only one archive at a time.
func (st *State) BackupSpace() (all []*homelabv1.BackupSpace) {
	byKey := map[string]*homelabv1.BackupSpace{}
	largestReplaced := map[string]int64{}
	for _, g := range st.Guests {
		for _, job := range g.selectingJobs() {
			s := backupStorage(st, g.Host, job.GetStorage())
			free, total := s.space()
			if total == 0 {
				continue
			}
			if byKey[s.key] == nil {
				byKey[s.key] = &homelabv1.BackupSpace{Storage: s.GetName(), Host: g.Host.Name, FreeBytes: free}
				all = append(all, byKey[s.key])
			}

			space := byKey[s.key]
			bytes := s.nextArchiveBytes(g)
			switch limit := s.retentionOf(job).Limit(); {
			case s.isBackupServer():
				space.NeededBytes = int64(backupServerReserve * float64(total))
			case limit == 0 || s.countPrunable(g.VMID) < limit:
				space.NeededBytes += bytes
			case bytes > largestReplaced[s.key]:
				space.NeededBytes += bytes - largestReplaced[s.key]
				largestReplaced[s.key] = bytes
			}
		}
	}

	for _, j := range st.BackupJobs(Outlook{}) {
		for _, own := range j.OwnArchives(st) {
			s := j.storageOf(st, own.Guest)
			limit := j.RecordedRetention().Limit()
			if space := byKey[s.key]; space != nil && limit > 0 && !s.isBackupServer() {
				st.addRetention(space, own, limit, s.nextArchiveBytes(own.Guest))
			}
		}
	}
	return all
}

// addRetention adds the space that a guest's archives will need beyond what they have.
func (st *State) addRetention(space *homelabv1.BackupSpace, own PrunableArchives, limit int, each int64) {
	copies := st.countCopies(own.Guest, limit)
	space.FullCopiesBytes += (copies - 1) * each
	space.RetentionBytes += copies * each
	for _, a := range slices.Concat(own.Counted, own.Held) {
		space.RetentionBytes -= a.GetBytes()
	}
}

// countCopies returns how many archives of a guest its storage must have room for: those of the retention, the held ones, and the one that
// is being written, because homelab prunes after the job.
func (st *State) countCopies(g *Guest, limit int) int64 {
	copies := int64(limit) + 1
	willPass := st.Spec.TimeBetweenTests() > 0 && (len(g.Want.DataDisks) > 0 || len(st.DataToTest(g)) > 0)
	for _, h := range st.holdsOf(g) {
		copies++
		willPass = willPass && !h.passed
	}
	if willPass {
		copies++
	}
	return copies
}

// LacksRoomForJob reports whether the next backups do not fit on a storage.
func (st *State) LacksRoomForJob(storage string) bool {
	return slices.ContainsFunc(st.BackupSpace(), func(s *homelabv1.BackupSpace) bool {
		return s.GetStorage() == storage && s.GetNeededBytes() > s.GetFreeBytes()
	})
}

// CheckRoomForBackups refuses manual backups of some guests if the next run of the jobs would no longer fit.
func (st *State) CheckRoomForBackups(guests []*Guest) blocker.Reason {
	manual := map[string]int64{}
	for _, g := range guests {
		s := backupStorage(st, cmp.Or(g.Host, &inventory.Host{}), st.Spec.BackupStorage())
		isAbsent := s.list.Failure != "" // its last known space proves nothing, and Proxmox reports the cause
		if !s.isBackupServer() && !isAbsent {
			manual[s.key] += s.nextArchiveBytes(g)
		}
	}

	for _, space := range st.BackupSpace() {
		bytes := manual[backupStorage(st, st.Fleet.Hosts[space.GetHost()], space.GetStorage()).key]
		if bytes > 0 && bytes+space.GetNeededBytes() > space.GetFreeBytes() {
			text := fmt.Sprintf("the next nightly backup would no longer fit on %s: this backup needs about %s, the nightly one %s, and %s are free",
				space.GetStorage(), human.Size(bytes), human.Size(space.GetNeededBytes()), human.Size(space.GetFreeBytes()))
			return blocker.Refused(text).With(remediation.Manual("free some space there, or name fewer guests"))
		}
	}
	return blocker.Reason{}
}
