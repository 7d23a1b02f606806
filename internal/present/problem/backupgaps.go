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

// BackupGap says why some volumes have no known backup, and what to do next. That is no problem, because other tools may back them up.
type BackupGap struct {
	Volumes []string
	Reason  string
	Fix     remediation.Fix
}

// Text returns the volumes with the reason.
func (g BackupGap) Text() string { return human.Abbreviate(g.Volumes, maxNames) + ": " + g.Reason }

// BackupGaps returns the gaps of all Specs. Volumes with the same reason and fix share one.
func BackupGaps(status *controllerv1.StatusResponse) (gaps []BackupGap) {
	for _, s := range Specs(status) {
		gaps = append(gaps, BackupGapsAmong(s, words.AllData(s))...)
	}
	return gaps
}

// BackupGapsAmong is BackupGaps for some volumes of one Spec.
func BackupGapsAmong(s *controllerv1.StatusResponse, volumes []*homelabv1.VolumeStatus) (gaps []BackupGap) {
	for _, v := range volumes {
		isExcluded := v.GetSelection() == homelabv1.BackupSelection_BACKUP_SELECTION_EXCLUDED
		if isExcluded || v.GetCoverage() == homelabv1.Coverage_COVERAGE_BACKED_UP {
			continue
		}

		reason, fix := explainMissingBackup(v, s.GetSpecState().GetBackupStorage())
		fix = fix.ForSpec(NameAmongSeveral(s))
		i := slices.IndexFunc(gaps, func(g BackupGap) bool { return g.Reason == reason && g.Fix.String() == fix.String() })
		if i < 0 {
			i = len(gaps)
			gaps = append(gaps, BackupGap{Reason: reason, Fix: fix})
		}
		gaps[i].Volumes = append(gaps[i].Volumes, words.VolumeName(v))
	}
	return gaps
}

// explainMissingBackup returns why a volume has no known backup, and the next step. storage is the Spec's backups.storage.
func explainMissingBackup(v *homelabv1.VolumeStatus, storage string) (string, remediation.Fix) {
	reason := human.FirstLine(v.GetReason())
	checkAgain := hlctlFix("to check the guests and the backup storages again", "volumes")
	switch {
	case v.GetCoverage() == homelabv1.Coverage_COVERAGE_NOT_CHECKED:
		return "the files are on no disk of a guest, so Proxmox does not back them up", remediation.Manual("make sure that another tool backs them up")
	case v.GetCoverage() != homelabv1.Coverage_COVERAGE_NONE:
		return reason, checkAgain
	case v.GetLost() || words.IsSetAside(v):
		return words.Whereabouts(v), hlctlFix("to see each volume", "volumes")
	case v.GetSelection() == homelabv1.BackupSelection_BACKUP_SELECTION_SELECTED:
		return cmp.Or(reason, "selected by a backup job, but in no backup yet"), awaitJobFix(storage, v.GetGuest())
	case v.GetSelection() != homelabv1.BackupSelection_BACKUP_SELECTION_NOT_SELECTED:
		return cmp.Or(reason, "in no backup, and the backup jobs of its host are unknown"), checkAgain
	case storage != "":
		return cmp.Or(reason, "selected by no backup job"), remediation.Plan.To("to see what the Spec's backup job lacks")
	case reason != "":
		return reason, remediation.Manual("enable Backup for that disk in Proxmox, under Hardware")
	}
	return "selected by no backup job", backUpGuestsFix
}

// awaitJobFix returns how some guests get their next backup. storage is the Spec's backups.storage, without which the job is the owner's.
func awaitJobFix(storage string, guests ...string) remediation.Fix {
	if storage == "" {
		return remediation.Manual("wait for the job, or run it now in Proxmox, under Datacenter > Backup")
	}
	return remediation.CreateBackup.To("wait for the job, or to back up now", guests...)
}

// IsOnlyOnItsHost reports whether a volume has backups, and all of them would be lost with its host.
func IsOnlyOnItsHost(v *homelabv1.VolumeStatus) bool {
	return v.GetCoverage() == homelabv1.Coverage_COVERAGE_BACKED_UP && v.GetBackup().GetSameHost() && v.GetOffHost() == nil
}
