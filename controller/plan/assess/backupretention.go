package assess

import (
	"cmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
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

// keepsAllByChoice reports whether a person had set a released job to keep all archives. A release suspended its pruning with
// remove 0.
func (j *BackupJob) keepsAllByChoice() bool {
	job := j.settings()
	if record, hasRecord := backupjob.ParseComment(job.GetComment()); hasRecord {
		return record.Retention == ""
	}
	keepsAll := job.GetRetention() != "" && backupjob.ParseRetention(job.GetRetention()).Limit() == 0
	return isReleasedJob(job) && keepsAll && !job.GetSkipsPruning()
}

// chooseRetention returns the retention by which homelab is to prune, or "" while the owner keeps all archives. A Proxmox Backup
// Server gets no default, because it has its own pruning, and may not allow ours.
func (j *BackupJob) chooseRetention(st *State) string {
	storage := j.storageOf(st, j.Guests[0])
	ofStorage := backupjob.ParseRetention(storage.GetRetention())
	switch {
	case st.Spec.Backups.Retention != "":
		return st.Spec.Backups.Retention
	case j.keepsAllByChoice():
		return ""
	case ofStorage.Limit() > 0 || storage.isBackupServer():
		return ofStorage.Option()
	}
	return backupjob.DefaultRetention
}

// choosePruning sets who prunes the wanted job's archives, and by which retention.
func (j *BackupJob) choosePruning(st *State) {
	job := j.settings()
	j.Want.NotesTemplate = backupjob.JobTag(st.Desired.JobSalt).AddTo(job.GetNotesTemplate())
	j.Want.Retention = backupjob.KeepAll
	j.Record.Retention = j.chooseRetention(st)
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
