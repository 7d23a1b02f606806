package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// unattendedBandwidth limits a read that no person waits for, in bytes per second. Applications may use the same NAS.
const unattendedBandwidth = 40 << 20

// testArchives tests the newest archive of each selected guest that has data, one after the other.
func testArchives(p *planner, req *assess.ArchiveRequest) {
	var before []*Decision
	for _, g := range p.guests {
		if g.Host == nil || !req.Selects(p.NamesForTest(g)...) {
			continue
		}

		accepted := req.AcceptanceFor(g.Name)
		d := newTest(p, g, g.Record.Tests.WithAccepted(accepted))
		acceptLosses(p, &d, accepted)
		if len(d.Tests)+len(d.AcceptedLosses) == 0 {
			continue
		}
		if reason := p.CheckMayClaim(g, homelabv1.Action_ACTION_TEST); reason.Blocks() {
			p.block(g, Test, reason)
			continue
		}

		if req.Unattended {
			d.Files.Bandwidth = unattendedBandwidth
		}
		d.Needs = before
		before = []*Decision{p.add(d)}
		noteTest(p, d, accepted)
	}
}

// acceptLosses adds the accepted losses to a test. If nothing else is accepted, no archive need be read.
func acceptLosses(p *planner, d *Decision, accepted records.Acceptance) {
	for _, loss := range p.FileLossesOf(d.Guest) {
		if accepted.All || slices.Contains(accepted.Volumes, loss.GetName()) {
			d.AcceptedLosses = append(d.AcceptedLosses, loss)
			p.note(d.Guest, blocker.Warning(loss.GetName()+" is accepted, although "+words.DescribeLoss(loss)+"; "+
				parse.VolumeName(loss.GetHeld().GetVolid())+" may then be pruned"))
		}
	}

	if len(d.AcceptedLosses) > 0 && !slices.ContainsFunc(d.Guest.Record.Tests.Volumes, accepted.Covers) {
		d.Reason = "accepts the loss, and reads no archive"
		d.Files = &homelabv1.FileRestore{}
		d.Tests = nil
	}
}

// newTest returns the test of a guest. Without a volume to read, the test only records the reasons.
func newTest(p *planner, g *assess.Guest, history records.TestHistory) Decision {
	backup, doubt := p.NewestArchiveOf(g)
	files := &homelabv1.FileRestore{Archive: backup.GetArchive().GetVolid()}
	obstacle, unsupported := checkTestable(p, g, backup, doubt)

	var names []string
	var tests []*homelabv1.VolumeTest
	for _, v := range p.DataToTest(g) {
		last := history.Of(words.TargetOf(v))
		one := &homelabv1.VolumeTest{Name: words.TargetOf(v), Guest: g.Name, Archive: archiveTimeOf(backup), Outcomes: p.OutcomesOf(last)}
		_, isSaved := backup.GetArchive().GetDisks()[v.GetSlot()]
		switch {
		case obstacle.Blocks():
			one.Reason = obstacle.TextWithFixes().String()
			one.Unsupported = unsupported
		case v.GetSlot() == "":
			one.Reason = v.GetReason()
			one.Unsupported = true
		case !isSaved:
			one.Content = &homelabv1.VolumeContent{Missing: true}
		default:
			files.Targets = append(files.Targets, &homelabv1.RestoreTarget{
				Name: one.GetName(), Mount: "/", Volume: v.GetPath(), SourceSlot: v.GetSlot(), Source: g.FolderOnDisk(v), Entry: "test",
				Databases: last.GetDatabases(),
			})
			names = append(names, one.GetName())
		}
		tests = append(tests, one)
	}
	tests = append(tests, findVanishedVolumes(p, g, history, obstacle, archiveTimeOf(backup))...)

	reason := "no volume can be read, so only the result is recorded"
	if a := backup.GetArchive(); len(names) > 0 {
		reason = fmt.Sprintf("%s in the backup from %s ago on %s; this takes about %s",
			human.Abbreviate(names, 5), human.Span(p.Now.Sub(a.GetAt().AsTime())), parse.Storage(a.GetVolid()), estimateRead(a.GetBytes()))
	}
	return Decision{Guest: g, Kind: Test, Cause: Requested, Reason: reason, Files: files, Tests: tests}
}

// noteTest says which volumes are not read, and which failures are accepted.
func noteTest(p *planner, d Decision, accepted records.Acceptance) {
	for _, same := range words.GroupUnreadVolumes(d.Tests) {
		if v := same.Test; v.GetContent() == nil && v.GetReason() != "" {
			p.note(d.Guest, blocker.Skipped("no test of "+human.Enumerate(same.Names)+": "+v.GetReason()))
		}
	}

	for _, v := range xslices.Filter(d.Guest.Record.Tests.Volumes, accepted.Covers) {
		text := v.GetName() + " is accepted, although " + v.GetReason() + "; the last good backup may then be pruned"
		if accepted.KeepsCount(v) {
			text += "\nlater tests compare the volume with " + human.Files(v.GetContent().GetFiles()) + ", however many it gets"
		}
		p.note(d.Guest, blocker.Warning(text))
	}
}

// checkTestable returns why no backup can be opened now. unsupported is true if waiting does not help.
func checkTestable(p *planner, g *assess.Guest, backup *homelabv1.VolumeBackup, doubt string) (_ blocker.Reason, unsupported bool) {
	switch reason := checkFileGuest(p, g); {
	case reason.Blocks():
		return reason, g.VM != nil && (g.Off() || fact.IsNo(g.Probe.GetSsh()))
	case backup == nil:
		return blocker.Skipped(cmp.Or(doubt, "the guest has no backup")), false
	}

	reason := checkArchiveReadable(g, assess.VolumeArchive{VolumeBackup: backup})
	return reason, reason.Blocks()
}

// findVanishedVolumes returns the volumes that had files at their last test, and that the guest no longer has. A guest that cannot be
// checked proves nothing about them.
func findVanishedVolumes(
	p *planner, g *assess.Guest, history records.TestHistory, obstacle blocker.Reason, archive *homelabv1.ArchiveTime,
) (all []*homelabv1.VolumeTest) {
	present := slices.Concat(p.CoverageOf(g.Name), p.DataDisksOf(g))
	for _, last := range history.Volumes {
		exists := slices.ContainsFunc(present, func(v *homelabv1.VolumeStatus) bool { return words.TargetOf(v) == last.GetName() })
		if exists || last.GetPassedFiles() == 0 {
			continue
		}

		one := &homelabv1.VolumeTest{Name: last.GetName(), Guest: g.Name, Archive: archive, Reason: obstacle.TextWithFixes().String(), Outcomes: p.OutcomesOf(last)}
		if !obstacle.Blocks() {
			one.Content = &homelabv1.VolumeContent{Missing: true}
			one.Reason = "the guest no longer has it"
		}
		all = append(all, one)
	}
	return all
}

func archiveTimeOf(b *homelabv1.VolumeBackup) *homelabv1.ArchiveTime {
	if b == nil {
		return nil
	}
	return &homelabv1.ArchiveTime{Volid: b.GetArchive().GetVolid(), At: b.GetArchive().GetAt()}
}
