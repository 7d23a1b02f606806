package decide

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// pruneArchives deletes the surplus archives that homelab has made, and releases the manual ones that are due. An archive stays if the
// recorded retention or the Spec's keeps it, because the apply of a higher retention may not have reached the job.
func pruneArchives(p *planner, op assess.Operation) {
	if p.Desired.Recovered || p.Desired.Paused != "" || p.Spec.BackupStorage() == "" {
		return
	}
	if p.IsArchiveInUse() {
		p.noteFleet(blocker.Skipped("no archive is pruned while one is being read or written"))
		return
	}

	for _, j := range p.BackupJobs(assess.Outlook{}) {
		if j.Unusable.Blocks() {
			continue
		}

		byHost := map[*inventory.Host]*homelabv1.ArchivePruning{}
		for _, own := range j.OwnArchives(p.State, op.HeldArchives) {
			if byHost[own.Host] == nil {
				byHost[own.Host] = &homelabv1.ArchivePruning{Storage: j.Want.GetStorage()}
			}
			addSurplus(byHost[own.Host], own, own.Surplus(p.Now.Location(), j.RecordedRetention(), j.Retention()))
		}

		for _, h := range p.Fleet.SortedHosts {
			if pruning := byHost[h]; len(pruning.GetDeletes())+len(pruning.GetReleases()) > 0 && !h.Blocked.Blocks() {
				p.add(Decision{Kind: PruneArchives, Cause: Cleanup, Reason: describePruning(pruning, j), Host: h, ArchivePruning: pruning})
			}
		}
	}
}

// addSurplus adds a guest's archives to what a step does.
func addSurplus(pruning *homelabv1.ArchivePruning, own assess.PrunableArchives, surplus []*homelabv1.Archive) {
	for _, a := range own.Released {
		pruning.Releases = append(pruning.Releases, asJudged(a))
	}
	if len(surplus) == 0 {
		return
	}

	for _, a := range own.Counted {
		if slices.Contains(surplus, a) {
			pruning.Deletes = append(pruning.Deletes, asJudged(a))
		} else {
			pruning.Keeps = append(pruning.Keeps, asJudged(a))
		}
	}
}

func asJudged(a *homelabv1.Archive) *homelabv1.JudgedArchive {
	return &homelabv1.JudgedArchive{Volid: a.GetVolid(), Vmid: a.GetVmid(), Mark: a.GetMark(), Notes: a.GetNotes()}
}

func describePruning(pruning *homelabv1.ArchivePruning, j *assess.BackupJob) string {
	var parts []string
	if n := len(pruning.GetDeletes()); n > 0 {
		parts = append(parts, fmt.Sprintf("deletes %d, to keep %s of each guest", n, j.RecordedRetention()))
	}
	if n := len(pruning.GetReleases()); n > 0 {
		parts = append(parts, fmt.Sprintf("ends the protection of %d that were made by hand", n))
	}
	return strings.Join(parts, "; ")
}

// noteRetention says what an apply changes about the pruning of a job, and what keeps the Spec's retention from applying.
func noteRetention(p *planner, j *assess.BackupJob) {
	if j.HasOwnersRetention() {
		if p.Spec.Backups.Retention != "" {
			text := fmt.Sprintf("backups.retention has no effect, because the job has its own retention, by which Proxmox keeps %s", j.Retention())
			p.noteHost(j.Host.Name, blocker.Warning(text).With(
				remediation.Manual("to let homelab prune, set the job's retention to \"keep all\" in Proxmox, under Datacenter > Backup")))
		}
		return
	}

	for _, g := range j.Guests {
		if j.IsTagCopied(p.State, g) {
			p.note(g, blocker.Warning("its archives are not pruned, because another job has the tag of homelab's job").With(
				remediation.Manual("remove the tag from that job's notes in Proxmox")))
		}
	}
	if j.Retention() != j.RecordedRetention() || p.Desired.Recovered {
		warnOfSurplus(p, j)
	}
}

// warnOfSurplus names the archives that homelab will delete after the apply.
func warnOfSurplus(p *planner, j *assess.BackupJob) {
	lines := ""
	for _, own := range j.OwnArchives(p.State, nil) {
		for _, a := range own.Surplus(p.Now.Location(), j.Retention()) {
			lines += "\n  " + a.GetVolid()
		}
	}
	if lines == "" {
		return
	}

	text := fmt.Sprintf("homelab will delete these archives, to keep %s of each guest:%s", j.Retention(), lines)
	p.noteHost(j.Host.Name, blocker.Warning(text).With(p.EditKeyFix("backups.retention", "to keep more, raise backups.retention")))
}
