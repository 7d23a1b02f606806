package records

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// TestHistory is what the tests of a guest's backups have found. Its methods return changed copies.
type TestHistory struct {
	// Tried is the time of the last attempt, and Opened that of the last attempt that has opened a backup.
	Tried  time.Time `json:"tried,omitzero"`
	Opened time.Time `json:"opened,omitzero"`
	// Good is the volume id of the newest archive that has passed.
	Good    string                  `json:"good,omitempty"`
	Volumes []*homelabv1.VolumeTest `json:"volumes,omitempty"`
}

const (
	passed    = homelabv1.TestOutcome_TEST_OUTCOME_PASSED
	failed    = homelabv1.TestOutcome_TEST_OUTCOME_FAILED
	notTested = homelabv1.TestOutcome_TEST_OUTCOME_NOT_TESTED
)

// Of returns the last result for a volume, or nil.
func (t TestHistory) Of(name string) *homelabv1.VolumeTest {
	if i := slices.IndexFunc(t.Volumes, func(v *homelabv1.VolumeTest) bool { return v.GetName() == name }); i >= 0 {
		return t.Volumes[i]
	}
	return nil
}

// Judge returns the results of an attempt. found has each volume with its content, or else with the reason why it was not tested,
// and with its outcomes in the archives that still exist.
func (t TestHistory) Judge(found []*homelabv1.VolumeTest, now time.Time) (results []*homelabv1.VolumeTest) {
	for _, one := range found {
		last := t.Of(one.GetName())
		v := proto.CloneOf(one)
		v.Since = cmp.Or(last.GetSince(), timestamppb.New(now))
		v.Passed = last.GetPassed()
		v.PassedFiles = last.GetPassedFiles()
		v.Good = last.GetGood()
		v.Accepted = last.GetAccepted()
		v.AcceptedFiles = cmp.Or(last, v).AcceptedFiles
		v.Databases = last.GetDatabases()

		v.Unsupported = v.GetUnsupported() || v.GetContent().GetUnsupported() != ""
		v.Outcome, v.Reason = judgeContent(v)
		if v.GetOutcome() != notTested {
			v.Outcomes = map[string]homelabv1.TestOutcome{}
			maps.Copy(v.GetOutcomes(), one.GetOutcomes())
			v.Outcomes[v.GetArchive().GetVolid()] = v.GetOutcome()
		}

		if v.GetOutcome() == passed {
			v.Passed = timestamppb.New(now)
			v.PassedFiles = v.GetContent().GetFiles()
			v.Databases = v.GetContent().GetDatabases()
			v.Accepted = v.GetContent().GetDamaged() // a database that was repaired counts again
		}
		results = append(results, v)
	}
	return results
}

func judgeContent(v *homelabv1.VolumeTest) (homelabv1.TestOutcome, string) {
	c := v.GetContent()
	hadFiles := v.GetPassedFiles() > 0
	damaged := xslices.Without(c.GetDamaged(), func(name string) bool { return slices.Contains(v.GetAccepted(), name) })

	switch {
	case v.GetArchiveDamaged():
		return failed, v.GetReason()
	case c == nil:
		return notTested, v.GetReason()
	case c.GetUnsupported() != "":
		return notTested, c.GetUnsupported()
	case c.GetMissing() && hadFiles:
		return failed, cmp.Or(v.GetReason(), "the backup lacks the volume") + ", but it had " + human.Files(v.GetPassedFiles())
	case c.GetMissing():
		return notTested, "the newest backup does not have it"
	case hasLostFiles(v) && c.GetFiles() == 0:
		return failed, "it is empty, but had " + human.Files(expectedFiles(v))
	case hasLostFiles(v):
		return failed, "it has only " + human.Files(c.GetFiles()) + ", but had " + human.Files(expectedFiles(v))
	case len(damaged) == 1:
		return failed, damaged[0] + " is damaged"
	case len(damaged) > 1:
		return failed, human.Abbreviate(damaged, 3) + " are damaged"
	}
	return passed, ""
}

// hasLostFiles reports whether a volume has lost all its files, or most of them.
func hasLostFiles(v *homelabv1.VolumeTest) bool {
	return IsLoss(Totals{Files: expectedFiles(v)}, Totals{Files: v.GetContent().GetFiles()})
}

func expectedFiles(v *homelabv1.VolumeTest) int64 {
	if v.AcceptedFiles != nil {
		return v.GetAcceptedFiles()
	}
	return v.GetPassedFiles()
}

// GoodArchive returns the archive that the results let take the place of the held one, or nil. Something must have passed in that
// archive, and nothing may be in doubt that has passed before.
func GoodArchive(results []*homelabv1.VolumeTest) (good *homelabv1.ArchiveTime) {
	for _, v := range results {
		switch {
		case v.GetOutcome() == passed:
			good = v.GetArchive()
		case v.GetOutcome() == failed, v.GetPassedFiles() > 0:
			return nil
		}
	}
	return good
}

// WithResults returns the record after an attempt. A failure lasts until a test has passed. A volume that no backup has yet is not
// recorded, so that it does not become overdue. good is the archive that is held from now on, or nil.
func (t TestHistory) WithResults(results []*homelabv1.VolumeTest, good *homelabv1.ArchiveTime, now time.Time) TestHistory {
	next := TestHistory{Tried: now, Opened: t.Opened, Good: cmp.Or(good.GetVolid(), t.Good)}
	for _, v := range results {
		last := t.Of(v.GetName())
		switch isNew := last == nil && (v.GetContent().GetMissing() || v.GetArchive() == nil); {
		case v.GetOutcome() == notTested && last.GetOutcome() == failed:
			next.Volumes = append(next.Volumes, last)
		case v.GetOutcome() == passed && good != nil:
			v = proto.CloneOf(v)
			v.Good = good
			next.Volumes = append(next.Volumes, v)
		case !isNew:
			next.Volumes = append(next.Volumes, v)
		}
	}
	return next
}

// Acceptance names the failures whose state a person has accepted as the normal one.
type Acceptance struct {
	All bool
	// Volumes also keep their accepted number of files for all later tests.
	Volumes []string
}

// Covers reports whether a result is a failure that is accepted. A damaged archive says nothing about the state of a volume.
func (a Acceptance) Covers(v *homelabv1.VolumeTest) bool {
	return v.GetOutcome() == failed && !v.GetArchiveDamaged() && (a.All || slices.Contains(a.Volumes, v.GetName()))
}

// KeepsCount reports whether later tests of a volume compare with the number of files that has failed.
func (a Acceptance) KeepsCount(v *homelabv1.VolumeTest) bool {
	return slices.Contains(a.Volumes, v.GetName()) && !v.GetContent().GetMissing() && hasLostFiles(v)
}

// WithAccepted returns the record in which the accepted failures are the normal state.
func (t TestHistory) WithAccepted(a Acceptance) TestHistory {
	t.Volumes = slices.Clone(t.Volumes)
	for i, last := range t.Volumes {
		if !a.Covers(last) {
			continue
		}

		v := proto.CloneOf(last)
		t.Volumes[i] = v
		v.Outcome = notTested
		v.Reason = "its failure was accepted"
		v.PassedFiles = v.GetContent().GetFiles()
		v.Accepted = v.GetContent().GetDamaged()
		if a.KeepsCount(last) {
			v.AcceptedFiles = new(v.GetPassedFiles())
		} else if hasLostFiles(last) {
			v.AcceptedFiles = nil
		}
	}
	return t
}

// WithAcceptedCount returns the record after a person has accepted a loss that the file lists have shown.
func (t TestHistory) WithAcceptedCount(name string, files int64) TestHistory {
	t.Volumes = slices.Clone(t.Volumes)
	for i, last := range t.Volumes {
		if last.GetName() == name {
			t.Volumes[i] = proto.CloneOf(last)
			t.Volumes[i].PassedFiles = files
			t.Volumes[i].AcceptedFiles = &files
		}
	}
	return t
}

// withGuest returns the record of a guest that is renamed. The name of a volume without a claim begins with that of its guest.
func (t TestHistory) withGuest(name string) TestHistory {
	t.Volumes = slices.Clone(t.Volumes)
	for i, old := range t.Volumes {
		v := proto.CloneOf(old)
		v.Guest = name
		if folder, ok := strings.CutPrefix(v.GetName(), old.GetGuest()+":"); ok {
			v.Name = name + ":" + folder
		}
		t.Volumes[i] = v
	}
	return t
}
