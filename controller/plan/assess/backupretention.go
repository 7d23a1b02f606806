package assess

import (
	"cmp"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/xslices"
)

// Proxmox prunes archives by VMID alone, so a retention in the job could delete those of another VM or another job. homelab's job
// therefore keeps all archives, and its comment records the retention by which homelab prunes.

// settings returns the job whose settings the wanted job inherits, or nil.
func (j *BackupJob) settings() *homelabv1.BackupJob { return cmp.Or(j.Present, j.Former) }

// isReleasedJob reports whether a job is as an earlier release has left it.
func isReleasedJob(job *homelabv1.BackupJob) bool {
	_, hasRecord := backupjob.ParseComment(job.GetComment())
	return job != nil && !hasRecord && !backupjob.HasAnyTag(job.GetNotesTemplate())
}

// HasOwnersRetention reports whether a person has given the job a retention, by which Proxmox prunes.
func (j *BackupJob) HasOwnersRetention() bool {
	job := j.settings()
	retention := backupjob.ParseRetention(job.GetRetention())
	record, _ := backupjob.ParseComment(job.GetComment())
	switch {
	case retention.Limit() == 0:
		return false
	case isReleasedJob(job):
		return retention != backupjob.ParseRetention(backupjob.DefaultRetention)
	}
	return !record.HandedOver || retention != backupjob.ParseRetention(record.Retention)
}

// retentionInEffect returns the retention by which the archives of one of homelab's jobs have been pruned so far.
func retentionInEffect(st *State, h *inventory.Host, job *homelabv1.BackupJob) (_ backupjob.Retention, known bool) {
	if record, hasRecord := backupjob.ParseComment(job.GetComment()); hasRecord {
		return backupjob.ParseRetention(record.Retention), !record.Unconfirmed
	}
	if !isReleasedJob(job) || job.GetSkipsPruning() { // a release suspended its pruning with remove 0
		return backupjob.Retention{}, false
	}

	retention := backupStorage(st, h, job.GetStorage()).retentionOf(job)
	return retention, job.GetRetention() != "" || retention.Limit() > 0
}

// lastRetention returns the retention that has applied to the Spec so far. Earlier releases had one for each job, of which the highest
// counts. The histories of the guests outlive a lost host.
func (st *State) lastRetention() (_ backupjob.Retention, known bool) {
	var all []backupjob.Retention
	for _, h := range st.Fleet.SortedHosts {
		for _, name := range []string{st.Spec.Name, st.Spec.Was} {
			job := backupjob.Find(h.Seen.Observation.GetBackupJobs(), backupjob.ID(name, st.Desired.JobSalt))
			if retention, known := retentionInEffect(st, h, job); known && !h.Removed {
				all = append(all, retention)
			}
		}
	}

	hasJob := len(all) > 0
	for _, g := range st.Guests {
		if text := st.Desired.BackupHistories[st.Desired.Guests[g.Name].UUID].Retention; text != "" && !hasJob {
			all = append(all, backupjob.ParseRetention(text))
		}
	}
	if len(all) == 0 {
		return backupjob.Retention{}, false
	}

	last := all[0]
	for _, retention := range all {
		last = last.Union(retention)
	}
	return last, true
}

// chooseRetention returns the retention that the Spec asks for.
func (j *BackupJob) chooseRetention(st *State) string {
	if st.Spec.Backups.Retention != "" {
		return st.Spec.Backups.Retention
	}
	if last, known := st.lastRetention(); known {
		return j.spellRetention(last)
	}

	first := firstRetention(j.storageOf(st, j.Guests[0]))
	for _, g := range st.Guests { // the storage's retention differs between standalone hosts
		if s := backupStorage(st, cmp.Or(g.Host, j.Host), j.Want.GetStorage()); s.Storage != nil {
			first = first.Union(firstRetention(s))
		}
	}
	return first.Option()
}

// firstRetention returns what a Spec's first job takes from a storage. A Proxmox Backup Server gets no default, because it has its own
// pruning, and may not allow ours.
func firstRetention(s jobStorage) backupjob.Retention {
	if r := backupjob.ParseRetention(s.GetRetention()); r.Limit() > 0 || s.isBackupServer() {
		return r
	}
	return backupjob.ParseRetention(backupjob.DefaultRetention)
}

// spellRetention leaves the text in the job's comment as it is, if that text means the same.
func (j *BackupJob) spellRetention(r backupjob.Retention) string {
	if record, hasRecord := backupjob.ParseComment(j.settings().GetComment()); hasRecord && backupjob.ParseRetention(record.Retention) == r {
		return record.Retention
	}
	if r.Limit() == 0 {
		return ""
	}
	return r.Option()
}

// Lowering is a retention that deletes archives which the former one keeps.
type Lowering struct {
	To backupjob.Retention
	// Deletes are the volume ids of those archives. Unknown are the guests whose archives have not just been listed.
	Deletes, Unknown []string
	// Unconfirmed are the names that --destroy lacks. The former retention then stays.
	Unconfirmed []string
	// Keeping is a value of backups.retention that deletes nothing.
	Keeping string
}

// freshListing is the age of the oldest list that proves which archives a retention deletes.
const freshListing = 15 * time.Minute

// checkLowering keeps the former retention unless a person has confirmed what the wanted one deletes.
func (j *BackupJob) checkLowering(st *State) {
	former, known := retentionInEffect(st, j.Host, j.settings())
	if !known {
		former, known = st.lastRetention()
	}
	l := Lowering{To: backupjob.ParseRetention(j.Record.Retention), Keeping: former.Option()}
	isLower := !known || !l.To.Covers(former)
	if l.To.Limit() == 0 || (!isLower && !st.Desired.Recovered) {
		return
	}

	for _, own := range j.OwnArchives(st) {
		if !isLower { // a recovery has suspended the pruning, so the plan names what has piled up
			l.Deletes = append(l.Deletes, volumeIDs(own.Surplus(st.Now.Location(), l.To))...)
			continue
		}

		surplusBefore := former.Surplus(own.Counted, st.Now.Location())
		deletes := xslices.Without(own.Surplus(st.Now.Location(), l.To), func(a *homelabv1.Archive) bool { return slices.Contains(surplusBefore, a) })
		l.Deletes = append(l.Deletes, volumeIDs(deletes)...)

		mayHaveArchives := (known || st.Desired.Recovered) && st.Desired.Guests[own.Guest.Name].UUID != ""
		isUnknown := mayHaveArchives && st.Now.Sub(own.Listed) > freshListing
		if isUnknown {
			l.Unknown = append(l.Unknown, own.Guest.Name)
		}
		if name := "archives/" + own.Guest.Name; (isUnknown || len(deletes) > 0) && !st.Desired.Destroy[name] {
			l.Unconfirmed = append(l.Unconfirmed, name)
		}
	}

	j.Lowering = l
	if len(l.Unconfirmed) > 0 {
		j.Record.Retention = j.spellRetention(former)
		j.Record.Unconfirmed = !known
	}
}

func volumeIDs(archives []*homelabv1.Archive) (volids []string) {
	for _, a := range archives {
		volids = append(volids, a.GetVolid())
	}
	return volids
}

// convertsArchive reports whether an archive gets the job's tag, because Proxmox has pruned it for the job of d8e9ef2 so far.
func (j *BackupJob) convertsArchive(st *State, g *Guest, a *homelabv1.Archive) bool {
	job := j.settings()
	if !isReleasedJob(job) || job.GetStorage() != j.Want.GetStorage() || j.HasOwnersRetention() || j.storageOf(st, g).retentionOf(job).Limit() == 0 {
		return false
	}
	return a.GetNotes() == "" && a.GetMark() != "" && backupjob.IsPrunable(a) && st.kinshipOf(a, st.lineageOf(g)) != ofStranger
}

// Conversion returns the tags that the archives of a released job need before that job changes, or nil.
func (j *BackupJob) Conversion(st *State) *homelabv1.ArchivePruning {
	conversion := &homelabv1.ArchivePruning{Storage: j.Want.GetStorage()}
	for _, g := range j.Guests {
		for _, a := range j.storageOf(st, g).archives(g.VMID) {
			if j.convertsArchive(st, g, a) {
				change := &homelabv1.ArchiveChange{Archive: AsJudged(a), Words: a.GetWords(), Tag: string(backupjob.JobTag(st.Desired.JobSalt))}
				conversion.Changes = append(conversion.Changes, change)
			}
		}
	}
	if len(conversion.GetChanges()) == 0 {
		return nil
	}
	return conversion
}

// choosePruning sets who prunes the wanted job's archives, and by which retention.
func (j *BackupJob) choosePruning(st *State) {
	job := j.settings()
	j.Want.NotesTemplate = backupjob.JobTag(st.Desired.JobSalt).AddTo(job.GetNotesTemplate())
	j.Want.Retention = backupjob.KeepAll
	j.Record.Retention = j.chooseRetention(st)
	j.checkLowering(st)
	if j.HasOwnersRetention() {
		j.Want.Retention = job.GetRetention()
		j.Want.SkipsPruning = job.GetSkipsPruning()
	}
}

// Retention returns the retention that applies to the wanted job, whoever prunes.
func (j *BackupJob) Retention() backupjob.Retention {
	if j.HasOwnersRetention() {
		return backupjob.ParseRetention(j.Want.GetRetention())
	}
	return backupjob.ParseRetention(j.Record.Retention)
}

// RecordedRetention returns the retention that the last apply has recorded. It keeps all archives unless the job is ready for
// homelab's pruning.
func (j *BackupJob) RecordedRetention() backupjob.Retention {
	if j.Present.GetStorage() != j.Want.GetStorage() {
		return backupjob.Retention{}
	}
	return recordedRetention(j.Present)
}

func recordedRetention(job *homelabv1.BackupJob) backupjob.Retention {
	if !backupjob.SameRetention(job.GetRetention(), backupjob.KeepAll) {
		return backupjob.Retention{}
	}
	record, _ := backupjob.ParseComment(job.GetComment())
	return backupjob.ParseRetention(record.Retention)
}
