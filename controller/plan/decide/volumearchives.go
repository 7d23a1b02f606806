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
				work = append(work, fileWork{t, nearest, fmt.Sprintf("%s-%d", req.ID, i+1)})
			}
		}
		if len(work) == len(targets) {
			choices = append(choices, work)
		}
	}
	if len(choices) > 0 {
		return preferIndexed(req, choices), blocker.Reason{}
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

func isRequested(req *assess.FilesRequest, b assess.VolumeArchive) bool {
	isPath := path.IsAbs(req.Archive) && path.Base(req.Archive) == path.Base(b.Volid())
	isNamed := isPath || slices.Contains([]string{"", b.Volid(), path.Base(b.Volid())}, req.Archive)
	return isNamed && !b.At().Before(req.Since) && (req.Before.IsZero() || b.At().Before(req.Before))
}

func hasFrom(req *assess.FilesRequest) bool { return req.Archive != "" || !req.Before.IsZero() }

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
		return blocker.Refused(human.Join(": ", "no backup is known to have "+t.Name, t.Doubt)).With(remediation.ListBackups.To("to see the backups of all volumes"))
	case len(ofDeleted) > 0 && len(ofPresent) > 0 && !hasFrom(req):
		return blocker.Refused(fmt.Sprintf("the claim %s was deleted and created again, so choose a backup\nthe deleted claim has backups from "+
			"%s\nthe new claim, which may be empty, has backups from %s",
			t.Claim, listArchiveTimes(p, ofDeleted), listArchiveTimes(p, ofPresent))).With(from("for the deleted claim", ofDeleted[0]),
			from("for the new claim", ofPresent[0]))
	}
	return blocker.Reason{}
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
		if w.Doubt != "" && !hasFrom(req) {
			p.note(w.Guest, blocker.Warning("there may be a newer backup of "+w.Name+": "+w.Doubt))
		}
		if hasFrom(req) {
			warnOfMissingTarget(p, w)
		} else {
			noteFailedTests(p, w)
			noteVersion(p, w)
		}
	}
}

// prepareCopies returns a decision for each archive that a guest needs. They run one after the other.
func prepareCopies(p *planner, all []fileWork) (copies []Decision, _ blocker.Reason) {
	for _, work := range groupWork(all, func(w fileWork) string { return w.Guest.Name + " " + w.archive.Volid() }) {
		g := work[0].Guest
		b := work[0].archive
		files, names := describeWork(work)
		files.Archive = b.Volid()
		if obstacle := checkArchiveReadable(g, b); obstacle.Blocks() {
			return nil, obstacle
		}

		what := "the backup"
		if b.OfDeleted {
			what = "the deleted claim's backup"
		}
		reason := fmt.Sprintf("%s from %s of %s (%s ago) on %s; %s",
			names, what, p.FormatTime(b.At()), human.Span(p.Now.Sub(b.At())), parse.Storage(b.Volid()), estimateCopy(g, b))
		copies = append(copies, Decision{Guest: g, Kind: CopyFiles, Cause: Requested, Reason: reason, Files: files})
	}
	return copies, blocker.Reason{}
}

// assumedReadRate is that of a NAS on gigabit Ethernet, in bytes per second.
const assumedReadRate = 110_000_000

// estimateCopy says about how long a copy takes.
func estimateCopy(g *assess.Guest, b assess.VolumeArchive) string {
	perGiB := "about " + estimateRead(1<<30) + " for each GiB of files"
	if b.Indexed || g.Host.Storages[parse.Storage(b.Volid())].GetType() == "pbs" {
		return "this takes " + perGiB
	}
	return "this takes about " + estimateRead(b.GetArchive().GetBytes()) + " to read the archive once, and then " + perGiB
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
