package problem

import (
	"cmp"
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

var backUpGuestsFix = remediation.Edit("backups.storage", "", "add the VM to your backup job in Proxmox, or set backups.storage in the Spec").Then(remediation.Apply)

// judgeBackupJobs adds the problems of the Proxmox jobs that back up the Spec's guests, whoever has made those jobs.
func (j *judge) judgeBackupJobs(s *controllerv1.SpecState) {
	var drift *Problem
	if text := s.GetBackupJobDrift(); text != "" {
		drift = j.add(BackupJobDiffers, Subject{Type: Fleet}, hlctlFix("to correct it", remediation.Apply, "-f", fileOf(s)), "The backup job differs from the Spec")
		drift.Detail = text
	}

	j.judgeFailedBackups()
	j.judgeUnselectedData(drift)
	for _, space := range s.GetBackupSpace() {
		j.judgeBackupSpace(space, s.GetBackupStorage())
	}

	if failure := s.GetPruningFailure(); failure != "" {
		fix := hlctlFix("fix the cause; to list the storage and try again", remediation.ListBackups)
		j.add(PruningFailed, Subject{Type: Fleet}, fix, "Archives could not be pruned or held").Detail = failure
	}
}

// judgeBackupSpace adds a storage that has no room for the next backups, or for the retention. ours is the Spec's backups.storage.
func (j *judge) judgeBackupSpace(space *homelabv1.BackupSpace, ours string) {
	needed := space.GetNeededBytes()
	what := "the next backup"
	if needed <= space.GetFreeBytes() {
		needed = space.GetRetentionBytes()
		what = "all archives that the retention keeps"
	}
	if needed <= space.GetFreeBytes() {
		return
	}

	fix := remediation.Manual("free some space on the storage, or keep fewer backups: edit the job's retention in Proxmox, under Datacenter > Backup")
	if space.GetStorage() == ours {
		fix = remediation.Edit("backups.retention", "", "free some space on the storage, or lower backups.retention in the Spec").Then(remediation.Apply)
	}
	p := j.add(BackupStorageFull, Subject{Type: Fleet, Name: space.GetStorage()}, fix, "Storage %s has no room for %s", space.GetStorage(), what)
	p.Detail = "about " + human.Size(needed) + " are needed, and " + space.GetHost() + " sees " + human.SizeBelow(space.GetFreeBytes(), needed) + " free"
}

// judgeFailedBackups adds one problem for all guests, because a job usually fails for one reason.
func (j *judge) judgeFailedBackups() {
	var names []string
	var first *homelabv1.FailedBackup
	for _, g := range j.status.GetGuests() {
		if g.GetFailedBackup() != nil {
			names = append(names, g.GetName())
			first = cmp.Or(first, g.GetFailedBackup())
		}
	}
	if first == nil {
		return
	}

	fix := remediation.Manual("fix the cause, and run the job again in Proxmox, under Datacenter > Backup")
	p := j.add(VMBackupFailed, Subject{Type: Fleet}, fix, "The last backup of %s has failed", human.Abbreviate(names, maxNames))
	p.Since = timeOf(first.GetAt())
	p.Detail = "Proxmox reports: " + first.GetError()
}

func (j *judge) judgeUnselectedData(drift *Problem) {
	byGuest := map[string][]string{}
	for _, v := range findUnselected(j.status) {
		byGuest[v.GetGuest()] = append(byGuest[v.GetGuest()], words.VolumeName(v))
	}

	for _, g := range j.status.GetGuests() {
		if names := byGuest[g.GetName()]; len(names) > 0 {
			p := j.add(DataNotBackedUp, guestSubject(g), backUpGuestsFix, "No backup job saves the data of %s", g.GetName())
			p.Detail = human.Abbreviate(names, maxNames)
			p.Else = remediation.Edit("guests."+g.GetName()+".backup", "", "if the data needs no backup, set backup: exclude for the guest or the disk").Then(remediation.Apply)
			j.blame(p, drift)
		}
	}
}

// findUnselected returns the data of a Spec that no job selects, although the user cares for backups: other data has one. Data that has a
// backup of its own counts only beside data that a job selects, because a person may make all backups by hand.
func findUnselected(s *controllerv1.StatusResponse) []*homelabv1.VolumeStatus {
	data := words.AllData(s)
	hasBackup := func(v *homelabv1.VolumeStatus) bool { return v.GetBackup() != nil }
	if !slices.ContainsFunc(data, hasBackup) {
		return nil
	}

	usesJobs := slices.ContainsFunc(data, func(v *homelabv1.VolumeStatus) bool {
		return hasBackup(v) && v.GetSelection() == homelabv1.BackupSelection_BACKUP_SELECTION_SELECTED
	})
	return slices.DeleteFunc(data, func(v *homelabv1.VolumeStatus) bool {
		isUnselected := v.GetSelection() == homelabv1.BackupSelection_BACKUP_SELECTION_NOT_SELECTED
		return !isUnselected || v.GetStopped() || (hasBackup(v) && !usesJobs)
	})
}
