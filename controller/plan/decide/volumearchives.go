package decide

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// sameNight is how far apart the backups of several targets may be. A job backs up one VM after the other.
const sameNight = 8 * time.Hour

// chooseVolumeArchives gives each target a backup: the newest that the request allows, and for which all targets have one from that night.
func chooseVolumeArchives(p *planner, req *assess.FilesRequest, targets []*assess.FileTarget) ([]fileWork, blocker.Reason) {
	if len(targets) == 0 {
		return nil, blocker.Reason{}
	}

	var candidates []assess.VolumeArchive
	for _, t := range targets {
		if reason := selectArchives(p, req, t); reason.Blocks() {
			return nil, reason
		}
		if reason := checkHasArchives(p, req, t); reason.Blocks() {
			return nil, reason
		}
		candidates = append(candidates, xslices.Filter(t.Archives, func(b assess.VolumeArchive) bool { return isRequested(req, b) })...)
	}
	slices.SortStableFunc(candidates, func(a, b assess.VolumeArchive) int { return b.At().Compare(a.At()) })

	var choices [][]fileWork
	for _, anchor := range candidates {
		var work []fileWork
		for i, t := range targets {
			distance := func(b assess.VolumeArchive) time.Duration { return b.At().Sub(anchor.At()).Abs() }
			nearest := slices.MinFunc(t.Archives, func(a, b assess.VolumeArchive) int { return cmp.Compare(distance(a), distance(b)) })
			if distance(nearest) <= sameNight {
				work = append(work, fileWork{FileTarget: t, archive: nearest, entry: fmt.Sprintf("%s-%d", req.ID, i+1)})
			}
		}
		if len(work) == len(targets) {
			choices = append(choices, work)
		}
	}
	if len(choices) > 0 {
		work := preferIndexed(req, choices)
		return work, checkSystemDisks(p, req, work)
	}

	text := "no backup matches --from"
	if len(candidates) > 0 {
		text = "the targets have no backups from the same night; restore them one by one"
	}
	for _, t := range targets {
		text += "\n" + t.Name + " has backups from " + listArchiveTimes(p, t.Archives)
	}
	return nil, blocker.Refused(text).With(remediation.ListBackups.To("to see the backups", targets[0].Name))
}

// checkSystemDisks refuses a system disk from before a recreation, unless a person has named its archive.
func checkSystemDisks(p *planner, req *assess.FilesRequest, work []fileWork) blocker.Reason {
	for _, w := range work {
		if req.Archive == "" && p.IsOfEarlierSystemDisk(w.FileTarget, w.archive) {
			return explainEarlierSystemDisk(p, req, w.FileTarget, w.archive)
		}
	}
	return blocker.Reason{}
}

func isRequested(req *assess.FilesRequest, b assess.VolumeArchive) bool {
	isPath := path.IsAbs(req.Archive) && path.Base(req.Archive) == path.Base(b.Volid())
	isNamed := isPath || slices.Contains([]string{"", b.Volid(), path.Base(b.Volid())}, req.Archive)
	return isNamed && !b.At().Before(req.Since) && (req.Before.IsZero() || b.At().Before(req.Before))
}

// checkHasArchives refuses a target without a backup. If a claim was installed again, its newest backup may be of an empty volume, so a
// person must choose.
func checkHasArchives(p *planner, req *assess.FilesRequest, t *assess.FileTarget) blocker.Reason {
	ofDeleted := xslices.Filter(t.Archives, func(b assess.VolumeArchive) bool { return b.OfDeleted })
	ofPresent := xslices.Without(t.Archives, func(b assess.VolumeArchive) bool { return b.OfDeleted })
	from := func(purpose string, b assess.VolumeArchive) remediation.Fix {
		return remediation.RestoreFiles.To(purpose, slices.Concat(req.Targets, []string{"--from", path.Base(b.Volid())})...)
	}

	switch {
	case len(t.Archives) == 0:
		return explainNoArchive(t)
	case len(ofDeleted) > 0 && len(ofPresent) > 0 && !req.HasFrom():
		return blocker.Refused(fmt.Sprintf("the claim %s was deleted and created again, so choose a backup\nthe deleted claim has backups from "+
			"%s\nthe new claim, which may be empty, has backups from %s",
			t.Claim, listArchiveTimes(p, ofDeleted), listArchiveTimes(p, ofPresent))).With(from("for the deleted claim", ofDeleted[0]),
			from("for the new claim", ofPresent[0]))
	}
	return blocker.Reason{}
}

func explainNoArchive(t *assess.FileTarget) blocker.Reason {
	return blocker.Refused(human.Join(": ", "no backup is known to have "+t.Name, t.Doubt)).With(remediation.ListBackups.To("to see the backups of all volumes"))
}

func listArchiveTimes(p *planner, backups []assess.VolumeArchive) string {
	const most = 6
	var times []string
	for _, b := range backups {
		times = append(times, p.FormatTime(b.At()))
	}
	return human.Abbreviate(times, most)
}

// noteOtherArchives says why each backup was chosen, and whether a newer one may exist.
func noteOtherArchives(p *planner, req *assess.FilesRequest, work []fileWork) {
	for _, w := range work {
		noteGoingBack(p, req, w)
		if w.Doubt != "" && !req.HasFrom() {
			p.note(w.Guest, blocker.Warning("there may be a newer backup of "+w.Name+": "+w.Doubt))
		}
		if req.HasFrom() {
			warnOfMissingTarget(p, w)
		} else {
			noteFailedTests(p, w)
			noteVersion(p, w)
		}
	}
}

// prepareCopies returns a decision for each archive that a guest needs. They run one after the other. A new index displaces another one,
// so the archives without an index are last.
func prepareCopies(p *planner, all []fileWork) (copies []Decision, _ blocker.Reason) {
	isIndexed := func(w fileWork) bool { return w.archive.Indexed }
	all = slices.Concat(xslices.Filter(all, isIndexed), xslices.Without(all, isIndexed))

	for _, work := range groupWork(all, func(w fileWork) string { return w.Guest.Name + " " + w.archive.Volid() }) {
		g := work[0].Guest
		b := work[0].archive
		files := describeWork(work)
		files.Archive = b.Volid()
		if obstacle := checkArchiveReadable(g, b); obstacle.Blocks() {
			return nil, obstacle
		}

		what := "the backup"
		if b.OfDeleted {
			what = "the deleted claim's backup"
		}
		reason := fmt.Sprintf("%s from %s of %s (%s ago) on %s; %s",
			describeCopied(work), what, p.FormatTime(b.At()), human.Span(p.Now.Sub(b.At())), parse.Storage(b.Volid()), estimateCopy(work))
		copies = append(copies, Decision{Guest: g, Kind: CopyFiles, Cause: Requested, Reason: reason, Files: files})
	}
	return copies, blocker.Reason{}
}

func describeCopied(work []fileWork) string {
	var all []string
	for _, w := range work {
		switch {
		case w.missing != nil:
			all = append(all, describeMissing(w.missing)+" for "+w.Name)
		case w.addition != nil:
			all = append(all, "whatever "+w.Name+" lacks")
		default:
			all = append(all, w.Name)
		}
	}
	return human.Enumerate(all)
}

// assumedReadRate is that of a NAS on gigabit Ethernet, in bytes per second.
const assumedReadRate = 110_000_000

// estimateCopy says about how long the copies from one archive take.
func estimateCopy(work []fileWork) string {
	forFiles := "about " + estimateRead(1<<30) + " for each GiB of files"
	if !slices.ContainsFunc(work, func(w fileWork) bool { return w.missing == nil }) {
		var bytes int64
		for _, w := range work {
			bytes += w.missing.GetBytes()
		}
		forFiles = "about " + estimateRead(bytes) + " for the files"
	}

	b := work[0].archive
	if b.Indexed || isOnBackupServer(work[0].Guest, b) {
		return "this takes " + forFiles
	}
	return "this takes about " + estimateRead(b.GetArchive().GetBytes()) + " to read the archive once, and then " + forFiles
}

func isOnBackupServer(g *assess.Guest, b assess.VolumeArchive) bool {
	return g.Host.Storages[parse.Storage(b.Volid())].GetType() == "pbs"
}

func estimateRead(bytes int64) string {
	took := time.Duration(bytes/assumedReadRate+1) * time.Second
	if took > time.Hour {
		took = took.Round(time.Hour)
	}
	return human.Span(took)
}

func checkArchiveReadable(g *assess.Guest, b assess.VolumeArchive) blocker.Reason {
	name := parse.Storage(b.Volid())
	if s := g.Host.Storages[name]; s == nil || s.GetAssignment() == homelabv1.Assignment_ASSIGNMENT_NONE || cmp.Or(b.GetHost(), g.Host.Name) != g.Host.Name {
		return blocker.Refused(fmt.Sprintf("%s is on %s, which cannot read %s", g.Name, g.Host.Name, b.Volid())).With(
			remediation.Manual("in Proxmox, add that storage to " + g.Host.Name + ", or copy the archive to one of its storages"))
	}
	return blocker.Reason{}
}
