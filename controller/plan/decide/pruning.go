package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// storageOfHost is where a step prunes.
type storageOfHost struct {
	host    *inventory.Host
	storage string
}

// prunings collects the steps of a pruning.
type prunings map[storageOfHost]*homelabv1.ArchivePruning

func (all prunings) at(host *inventory.Host, storage string) *homelabv1.ArchivePruning {
	key := storageOfHost{host, storage}
	if all[key] == nil {
		all[key] = &homelabv1.ArchivePruning{Storage: storage}
	}
	return all[key]
}

// pruneArchives writes the holds into the notes, and deletes the surplus archives that homelab has made.
func pruneArchives(p *planner, op assess.Operation) {
	if p.Desired.Recovered || p.Desired.Paused != "" {
		return
	}
	if p.IsArchiveInUse() {
		p.noteFleet(blocker.Skipped("no archive is pruned while one is being read or written"))
		return
	}

	req := cmp.Or(op.Pruning, &assess.PruningRequest{Listed: p.Now})
	all := prunings{}
	deletes := addDeletions(p, req, all, false)
	if len(deletes) == 0 && req.IsSpaceCurrent && p.LacksRoomForJob(p.Spec.BackupStorage()) {
		deletes = addDeletions(p, req, all, true)
	}

	for _, g := range p.Guests {
		for _, c := range p.ArchiveChanges(g) {
			volid := c.GetArchive().GetVolid()
			mustWait := backupjob.EndsHold(c) && slices.Contains(req.Uncounted, g.UUID)
			if h := p.FindHostWithArchive(g, volid); h != nil && !mustWait && !slices.Contains(deletes, volid) {
				pruning := all.at(h, parse.Storage(volid))
				pruning.Changes = append(pruning.Changes, c)
			}
		}
	}

	for _, key := range slices.SortedFunc(maps.Keys(all), compareStorages) {
		pruning := all[key]
		ends := xslices.Filter(pruning.GetChanges(), backupjob.EndsHold)
		pruning.Changes = slices.Concat(xslices.Without(pruning.GetChanges(), backupjob.EndsHold), ends)
		p.add(Decision{Kind: PruneArchives, Cause: Cleanup, Reason: describePruning(pruning), Host: key.host, ArchivePruning: pruning})
	}
}

func compareStorages(a, b storageOfHost) int {
	return cmp.Or(cmp.Compare(a.host.Name, b.host.Name), cmp.Compare(a.storage, b.storage))
}

// addDeletions returns the volume ids that it has added. An archive stays if the recorded retention or the Spec's keeps it, because the
// apply of a higher retention may not have reached the job.
func addDeletions(p *planner, req *assess.PruningRequest, all prunings, needsRoom bool) (volids []string) {
	for _, j := range p.BackupJobs(assess.Outlook{}) {
		if j.Unusable.Blocks() || j.RecordedRetention().Limit() == 0 {
			continue
		}

		for _, own := range j.OwnArchives(p.State) {
			if needsRoom {
				own = p.WithoutYieldingHolds(own)
			}
			surplus := slices.Concat(own.Surplus(p.Now.Location(), j.RecordedRetention(), j.Retention()), own.Stale)
			mayShowLoss := slices.Contains(req.Uncounted, own.Guest.UUID) || own.Listed.After(req.Listed)
			isGivenUp := own.Guest.Lost != nil || (own.Guest.Host != nil && own.Guest.Host.Removed) // its host may go on backing it up
			if len(surplus) == 0 || mayShowLoss || isGivenUp || own.Host.Blocked.Blocks() {
				continue
			}

			pruning := all.at(own.Host, j.Want.GetStorage())
			for _, a := range slices.Concat(own.Counted, own.Stale) {
				if slices.Contains(surplus, a) {
					pruning.Deletes = append(pruning.Deletes, assess.AsJudged(a))
					volids = append(volids, a.GetVolid())
				} else {
					pruning.Keeps = append(pruning.Keeps, assess.AsJudged(a))
				}
			}
		}
	}
	return volids
}

func describePruning(pruning *homelabv1.ArchivePruning) string {
	var parts []string
	if n := len(pruning.GetDeletes()); n > 0 {
		parts = append(parts, fmt.Sprintf("deletes %d that the retention does not keep", n))
	}
	for _, c := range pruning.GetChanges() {
		text := "ends the hold on "
		if len(c.GetWords()) > 0 {
			text = "writes " + strings.Join(c.GetWords(), " ") + " to "
		}
		text += parse.VolumeName(c.GetArchive().GetVolid())
		if c.GetArchive().GetProtected() && !c.GetProtected() {
			text += ", and clears the protection that homelab had set"
		}
		parts = append(parts, text)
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
	noteLowering(p, j)
}

// noteLowering names the archives that a lower retention deletes, and refuses that retention without a confirmation.
func noteLowering(p *planner, j *assess.BackupJob) {
	l := j.Lowering
	if len(l.Deletes)+len(l.Unknown) == 0 {
		return
	}

	text := fmt.Sprintf("to keep %s of each guest, homelab deletes", l.To)
	for _, volid := range l.Deletes {
		text += "\n  " + volid
	}
	if len(l.Unknown) > 0 {
		text += "\n  an unknown number of archives of " + human.Abbreviate(l.Unknown, maxJobNames) + ", because the storage could not be listed"
	}
	if len(l.Unconfirmed) == 0 {
		p.noteHost(j.Host.Name, blocker.Warning(text))
		return
	}

	reason := blocker.Refused(fmt.Sprintf("the job keeps %s for now; ", j.Retention())+text).With(
		p.SetKeyFix("to keep them", "backups.retention", l.Keeping),
		withDestroyFlags(remediation.Apply.To(""), "to delete them", l.Unconfirmed...))
	if p.Desired.Cluster.GetRestoring() != "" || p.Desired.Operation != nil { // the job must not fail a restore or an adoption
		reason = reason.As(blocker.Warning)
	}
	reason.Cause = homelabv1.Cause_CAUSE_RETENTION_STAYS
	p.noteHost(j.Host.Name, reason)
}
