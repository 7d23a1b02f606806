package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// describeArchives returns a further line for each of the claims, with the age of its backup.
func describeArchives(p *planner, claims []string) (lines string) {
	for _, v := range slices.Concat(p.Coverage(), xslices.Filter(p.DeletedVolumes(), func(v *homelabv1.VolumeStatus) bool { return words.IsSetAside(v) })) {
		if slices.Contains(claims, words.VolumeName(v)) {
			lines += "\n  backup of " + words.VolumeName(v) + ": " + words.Backup(v, p.Now)
		}
	}
	return lines
}

// noteLostVolumes says how a guest gets its lost volumes back from a backup. It precedes the notes that offer empty disks.
func noteLostVolumes(p *planner, g *assess.Guest) {
	restore := p.RestoreArchiveFix(g)
	if !restore.Exists() || (wantsArchive(p, g) && !isLossConfirmed(p, g)) { // the refusal of the restore says more
		return
	}

	note := blocker.Warning("the guest has lost persistent volumes")
	if len(p.CoverageOf(g.Name)) == 0 {
		note = blocker.Warning("the guest has lost its VM")
	}
	note.Cause = homelabv1.Cause_CAUSE_HAS_BACKUP
	if k := p.DiskForUndo(g); k != nil && g.VM != nil {
		claims, _ := p.ClaimsBlockingExpiry(*k)
		_, asNode := checkUndoOfNode(p, g, k)
		_, mounts := checkUndoMounts(p, g, k)
		if len(claims) > 0 && !cmp.Or(checkUndo(p, g, k), asNode, mounts).Blocks() {
			note.AddFixes(remediation.Undo.To("to get them back with the old system disk", g.Name))
			restore.Purpose = "alternatively, " + restore.Purpose
		}
	}
	p.noteOn(g.Name, g.Want.Host, note.With(restore))
}

// warnOfBackupJobs names the backup jobs that Proxmox deletes with their last VM.
func warnOfBackupJobs(p *planner) {
	deleted := map[int32]bool{}
	for _, d := range p.result.Decisions {
		if d.Kind != Delete || d.Blocked.Blocks() {
			continue
		}

		g := d.Guest
		deleted[g.VMID] = true
		for _, job := range g.Host.Obs.GetBackupJobs() {
			keepsOthers := slices.ContainsFunc(job.GetVmids(), func(vmid int32) bool { return !deleted[vmid] })
			if slices.Contains(job.GetVmids(), g.VMID) && !keepsOthers {
				p.note(g, blocker.Warning("Proxmox also deletes the backup job "+job.GetId()+", which has no other VM; the archives remain"))
			}
		}
	}
}

// warnOfJobsWithFormerVMID names the user's backup jobs that have missed a guest since it was restored under another VMID.
func warnOfJobsWithFormerVMID(p *planner, g *assess.Guest) {
	if g.VM == nil {
		return
	}

	for _, former := range g.Record.FormerVMIDs {
		for _, job := range g.Host.Obs.GetBackupJobs() {
			if slices.Contains(job.GetVmids(), former) && !slices.Contains(job.GetVmids(), g.VMID) && job.GetId() != p.BackupJobID() {
				p.note(g, blocker.Warning(fmt.Sprintf("the backup job %s lists the old VMID %d, so it does not back up this guest", job.GetId(), former)).With(
					remediation.Manual(fmt.Sprintf("select VM %d for that job in Proxmox, under Datacenter > Backup", g.VMID))))
			}
		}
	}
}
