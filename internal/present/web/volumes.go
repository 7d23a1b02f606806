package web

import (
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// volumeRow is a persistent volume with its newest backup.
type volumeRow struct {
	Claim, Node, Host, Disk, Remarks string
	Used, Backup                     state
}

func volumeRows(volumes []*homelabv1.VolumeStatus, now time.Time) (rows []volumeRow) {
	for _, v := range volumes {
		backup := state{words.Backup(v, now), idle}
		switch {
		case v.GetSelection() == homelabv1.BackupSelection_BACKUP_SELECTION_EXCLUDED && !v.GetStopped():
			backup.Word += " (excluded in the Spec)"
		case v.GetCoverage() == homelabv1.Coverage_COVERAGE_NONE, v.GetStopped(), v.GetAge().GetOverdue(), problem.IsOnlyOnItsHost(v):
			backup.Class = warn
		case v.GetCoverage() == homelabv1.Coverage_COVERAGE_BACKED_UP:
			backup.Class = good
		}

		used := state{words.UsedPercent(v.GetUsage()), good}
		if diskslot.IsNearlyFull(v.GetUsage()) {
			used.Class = warn
		}
		rows = append(rows, volumeRow{Claim: words.VolumeName(v), Node: v.GetNode(), Host: v.GetHost(), Disk: v.GetSlot(), Remarks: words.VolumeRemarks(v, now), Used: used, Backup: backup})
	}
	return rows
}
