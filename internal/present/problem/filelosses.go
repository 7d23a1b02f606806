package problem

import (
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// judgeFileLosses adds a problem for each volume that has lost most of its files. It describes the oldest loss.
func (j *judge) judgeFileLosses(g *controllerv1.GuestStatus) {
	reported := map[string]bool{}
	for _, loss := range g.GetFileLosses() {
		if reported[loss.GetName()] {
			continue
		}
		reported[loss.GetName()] = true

		fate := "is held until a new one has the files"
		if loss.GetMayBePruned() {
			fate = "has the files until it is pruned, because two others are held for earlier losses"
		}

		fix := remediation.RestoreFiles.To("to bring the files back", loss.GetName()+"/")
		p := j.add(FilesLost, Subject{Type: Cluster, Name: loss.GetName()}, fix, "%s has lost most of its files", loss.GetName())
		p.Detail = "in the backup of " + words.BackupTime(loss.GetNoticed().AsTime(), j.now) + ", " + words.DescribeLoss(loss) + "; the backup of " +
			words.BackupTime(loss.GetHeld().GetAt().AsTime(), j.now) + " " + fate
		p.Else = remediation.TestVolumes.To("if they were deleted on purpose", "--accept", loss.GetName())
	}
}

// judgeStaleArchives adds a guest of which an old copy is being backed up.
func (j *judge) judgeStaleArchives(g *controllerv1.GuestStatus) {
	a := g.GetStaleArchive()
	if a == nil {
		return
	}

	fix := remediation.Manual("on the host that has the old copy, remove that VM from the backup job; this problem ends with the next night's backup")
	p := j.add(StaleArchives, guestSubject(g), fix, "An old copy of %s is being backed up", g.GetName())
	p.Detail = parse.VolumeName(a.GetVolid()) + " on " + parse.Storage(a.GetVolid()) + " is not of the guest's VM, and does not count"
}
