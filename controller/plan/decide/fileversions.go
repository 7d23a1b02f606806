package decide

import (
	"fmt"
	"path"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// selectArchives leaves a target the backups that its restore may use. Without --from, those are all that are not known to lack it,
// and in which it has not failed a test.
func selectArchives(p *planner, req *assess.FilesRequest, t *assess.FileTarget) blocker.Reason {
	for i, b := range t.Archives {
		t.Archives[i].Listed = req.Listed[b.Saved]
		t.Archives[i].Indexed = slices.Contains(req.Indexed, b.Volid())
	}

	if req.HasFrom() {
		if !slices.ContainsFunc(t.Archives, func(b assess.VolumeArchive) bool { return isRequested(req, b) }) {
			p.AddUnprovenArchives(t)
		}
		return blocker.Reason{}
	}

	skipUnlistedArchives(p, t)
	skipArchivesAfterLoss(p, t)
	for _, b := range t.Archives {
		if b.Lacks() {
			t.Lacking = append(t.Lacking, b)
		}
	}
	t.Archives = slices.DeleteFunc(t.Archives, assess.VolumeArchive.Lacks)

	hasFailed := func(b assess.VolumeArchive) bool { return p.HasFailedIn(t, b) }
	t.Failed = xslices.Filter(t.Archives, hasFailed)
	t.Archives = slices.DeleteFunc(t.Archives, hasFailed)

	isEarlier := func(b assess.VolumeArchive) bool { return p.IsOfEarlierSystemDisk(t, b) }
	earlier := xslices.Filter(t.Archives, isEarlier)
	t.Archives = slices.DeleteFunc(t.Archives, isEarlier)

	switch {
	case len(t.Archives) == 0 && len(t.Failed) > 0:
		return blocker.Refused("each backup that may have " + t.Name + " has failed its test").With(useFailedArchive(t))
	case len(t.Archives) == 0 && len(earlier) > 0:
		return explainEarlierSystemDisk(p, req, t, earlier[0])
	case len(t.Archives) > 0 || len(t.Lacking) == 0:
		return blocker.Reason{}
	}

	return blocker.Refused(human.Join("; ", "no backup has "+t.Name+" in its list of files", t.Doubt)).With(
		remediation.ListBackups.To("to see what its folder has and had", path.Dir(path.Clean(t.Name))+"/"),
		remediation.RestoreFiles.To("to search the newest backup anyway", t.Name, "--from", path.Base(t.Lacking[0].Volid())))
}

// skipUnlistedArchives leaves out the newest backups without a list if the target was deleted before them. A move makes such a backup,
// because its guest is off.
func skipUnlistedArchives(p *planner, t *assess.FileTarget) {
	known := slices.IndexFunc(t.Archives, func(b assess.VolumeArchive) bool { return b.Has() || b.Lacks() })
	if known <= 0 || !t.Archives[known].Lacks() || !slices.ContainsFunc(t.Archives, assess.VolumeArchive.Has) {
		return
	}

	text := "skipped, because it has no list of files, and " + t.Name + " was deleted earlier: the backup of " + listArchiveTimes(p, t.Archives[:known])
	p.note(t.Guest, blocker.Info(text).With(remediation.RestoreFiles.To("to try it anyway", t.Name, "--from", path.Base(t.Archives[0].Volid()))))
	t.Archives = t.Archives[known:]
}

// skipArchivesAfterLoss makes a whole volume go back to the archive that is held for its lost files.
func skipArchivesAfterLoss(p *planner, t *assess.FileTarget) {
	losses := p.FileLossesIn(t)
	if t.Path != "" || len(losses) == 0 {
		return
	}

	held := losses[0].GetHeld().GetAt().AsTime()
	p.note(t.Guest, blocker.Info("the backups after "+p.FormatTime(held)+" are skipped, because "+t.Name+" has lost files since"))
	t.Archives = slices.DeleteFunc(t.Archives, func(b assess.VolumeArchive) bool { return b.At().After(held) })
}

// explainEarlierSystemDisk refuses the files of another installation, which may not fit the present one.
func explainEarlierSystemDisk(p *planner, req *assess.FilesRequest, t *assess.FileTarget, b assess.VolumeArchive) blocker.Reason {
	text := fmt.Sprintf("%s is on the system disk, and %s was recreated after the backup of %s", t.Name, t.Guest.Name, p.FormatTime(b.At()))
	return blocker.Refused(text).With(
		remediation.RestoreFiles.To("to take it from the earlier system disk anyway", slices.Concat(req.Targets, []string{"--from", path.Base(b.Volid())})...))
}

func explainFailedArchives(p *planner, t *assess.FileTarget, skipped []assess.VolumeArchive) blocker.Reason {
	return blocker.Warning("skipped, because " + t.Name + " has failed its test there: the backup of " + listArchiveTimes(p, skipped)).With(useFailedArchive(t))
}

func useFailedArchive(t *assess.FileTarget) remediation.Fix {
	return remediation.RestoreFiles.To("to use a failed backup anyway", t.Name, "--from", path.Base(t.Failed[0].Volid()))
}

// noteFailedTests names the newer backups that were skipped, and warns of a backup that was made after one that has failed.
func noteFailedTests(p *planner, w fileWork) {
	skipped := xslices.Without(w.Failed, func(b assess.VolumeArchive) bool { return b.At().Before(w.archive.At()) })
	if len(skipped) > 0 {
		p.note(w.Guest, explainFailedArchives(p, w.FileTarget, skipped))
	}

	for _, test := range p.TestsOfTarget(w.FileTarget) {
		good := test.GetGood()
		filesAreFaulty := test.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED && !test.GetArchiveDamaged()
		if filesAreFaulty && good != nil && w.archive.At().After(good.GetAt().AsTime()) {
			text := fmt.Sprintf("the backup of %s may have the same fault as the one in which %s has failed its test: %s", p.FormatTime(w.archive.At()),
				test.GetName(), test.GetReason())
			p.note(w.Guest, blocker.Warning(text).With(remediation.RestoreFiles.To("to use the backup that has passed", w.Name, "--from", path.Base(good.GetVolid()))))
		}
	}
}

// preferIndexed returns the first of the choices, or a later one that has the same files and can be read faster.
func preferIndexed(req *assess.FilesRequest, choices [][]fileWork) []fileWork {
	newest := choices[0]
	if req.HasFrom() {
		return newest
	}

	isAsGood := func(w, than fileWork) bool {
		return w.archive.Indexed && hasSameVersion(w.archive, than.archive)
	}
	for _, choice := range choices {
		if slices.EqualFunc(choice, newest, isAsGood) {
			return choice
		}
	}
	return newest
}

// hasSameVersion reports whether an earlier backup has the target as a later one has it. A list is made after its backup's snapshot,
// so it proves nothing about a file that has changed in between.
func hasSameVersion(earlier, later assess.VolumeArchive) bool {
	return earlier.Has() && proto.Equal(earlier.Listed, later.Listed) && earlier.Listed.GetChanged().AsTime().Before(earlier.At())
}

// noteVersion says what the file lists know about the backup that was chosen for a target.
func noteVersion(p *planner, w fileWork) {
	b := w.archive
	newest := w.Archives[0]
	when := p.FormatTime(b.At())

	listed := slices.IndexFunc(w.Archives, assess.VolumeArchive.Has)
	switch {
	case b.Has() && b.Volid() == newest.Volid() && len(w.Failed) == 0:
		p.note(w.Guest, blocker.Info(fmt.Sprintf("the backup of %s has the newest version of %s (%s)", when, w.Name, human.Size(b.Listed.GetBytes()))))
	case hasSameVersion(b, newest) && b.Indexed:
		p.note(w.Guest, blocker.Info(fmt.Sprintf("the backup of %s has the same version of %s as that of %s, and is faster to read because it is indexed",
			when, w.Name, p.FormatTime(newest.At()))))
	case !b.Has() && listed >= 0:
		p.note(w.Guest, blocker.Info(fmt.Sprintf("it is unknown whether the backup of %s has %s", when, w.Name)).With(
			remediation.RestoreFiles.To("to use the newest backup that is known to have it", w.Name, "--from", path.Base(w.Archives[listed].Volid()))))
	case len(w.Archives) > 1:
		p.note(w.Guest, blocker.Info(fmt.Sprintf("%d backups may have %s", len(w.Archives), w.Name)).With(
			remediation.ListBackups.To("to choose another one for --from", w.Name)))
	}

	if len(w.Lacking) > 0 && w.Lacking[0].At().After(newest.At()) {
		p.note(w.Guest, blocker.Info(fmt.Sprintf("the backups after %s do not have %s", p.FormatTime(newest.At()), w.Name)))
	}
}

// warnOfMissingTarget warns if the backup that --from has chosen may not have the target.
func warnOfMissingTarget(p *planner, w fileWork) {
	seeOthers := remediation.ListBackups.To("to see which backups have it", w.Name)
	switch {
	case w.archive.Lacks():
		p.note(w.Guest, blocker.Warning("the backup's list of files does not have "+w.Name).With(seeOthers))
	case w.archive.Unproven:
		p.note(w.Guest, blocker.Warning("the backup is not known to have the volume of "+w.Name).With(seeOthers))
	}
}
