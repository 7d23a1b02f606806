package words

import (
	"fmt"
	"path"
	"slices"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// TestOf returns the last test of a volume's backup, or nil if the volume has neither a backup nor a test.
func TestOf(s *controllerv1.StatusResponse, v *homelabv1.VolumeStatus) *homelabv1.VolumeTest {
	for _, g := range s.GetGuests() {
		for _, t := range g.GetTests() {
			if t.GetGuest() == v.GetGuest() && t.GetName() == TargetOf(v) {
				return t
			}
		}
	}
	return nil
}

// OutcomeIn returns whether a volume has passed or failed in an archive, if it was tested there. t may be nil.
func OutcomeIn(t *homelabv1.VolumeTest, volid string) homelabv1.TestOutcome {
	switch {
	case len(t.GetOutcomes()) > 0:
	case t.GetArchive().GetVolid() == volid && t.GetOutcome() != homelabv1.TestOutcome_TEST_OUTCOME_NOT_TESTED: // a record of d8e9ef2
		return t.GetOutcome()
	case t.GetGood().GetVolid() == volid:
		return homelabv1.TestOutcome_TEST_OUTCOME_PASSED
	}
	return t.GetOutcomes()[volid]
}

// PassedBackup returns the newest backup in which a volume has passed, or nil.
func PassedBackup(t *homelabv1.VolumeTest, v *homelabv1.VolumeStatus) *homelabv1.ArchiveTime {
	for _, a := range v.GetArchives() {
		if OutcomeIn(t, a.GetVolid()) == homelabv1.TestOutcome_TEST_OUTCOME_PASSED {
			return a
		}
	}
	return nil
}

// LastTest says in a few words how a volume's last test has ended. It stands beside the age of the newest backup, so it names any
// other backup that it is about. t may be nil.
func LastTest(t *homelabv1.VolumeTest, v *homelabv1.VolumeStatus, now time.Time) string {
	tested := PassedBackup(t, v)
	result := "passed"
	switch {
	case t == nil:
		return ""
	case t.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED:
		tested = t.GetArchive()
		result = "failed"
	case t.GetUnsupported():
		return "not possible"
	case tested == nil:
		return "not yet"
	}

	if tested.GetVolid() == v.GetBackup().GetArchive().GetVolid() {
		return result
	}
	return result + " (backup of " + human.Span(now.Sub(tested.GetAt().AsTime())) + " ago)"
}

// TestResult says what a test has found. It claims of other files than SQLite databases only that they were restored.
func TestResult(t *homelabv1.VolumeTest) string {
	if t.GetOutcome() != homelabv1.TestOutcome_TEST_OUTCOME_PASSED {
		return t.GetReason()
	}

	c := t.GetContent()
	text := human.Files(c.GetFiles()) + " restored, " + human.Size(c.GetBytes())
	if n := c.GetIntactDatabases(); n > 0 {
		text += fmt.Sprint("; intact SQLite databases: ", n)
	}
	if len(c.GetDamaged()) > 0 {
		text += "; accepted as damaged: " + human.Enumerate(c.GetDamaged())
	}
	return text
}

// FailedTestFixes returns the fixes after a failed test: the way back, which ends with a backup and its test, and the command that
// accepts the new state.
func FailedTestFixes(t *homelabv1.VolumeTest, now time.Time) (goBack, accept remediation.Fix) {
	if t.GetArchiveDamaged() {
		return remediation.CreateBackup.To("check the backup storage; to replace the archive", t.GetGuest()), remediation.TestVolumes.To("then", t.GetGuest())
	}

	goBack = LastGoodFix(t, now).Then(remediation.CreateBackup, t.GetGuest()).Then(remediation.TestVolumes, t.GetGuest())
	return goBack, remediation.TestVolumes.To("if the new state is right", "--accept", t.GetName())
}

// LastGoodFix returns the command that takes a volume back to the held backup, or else lists its backups.
func LastGoodFix(t *homelabv1.VolumeTest, now time.Time) remediation.Fix {
	if t.GetGood() == nil {
		return remediation.ListBackups.To("no backup has passed; to see the earlier ones", t.GetName())
	}

	purpose := "the backup of " + BackupTime(t.GetGood().GetAt().AsTime(), now) + " has passed, and is held; to go back"
	return remediation.RestoreFiles.To(purpose, t.GetName(), "--from", path.Base(t.GetGood().GetVolid()))
}

// TestGroup is one result, with the volumes that have it.
type TestGroup struct {
	Test  *homelabv1.VolumeTest
	Names []string
}

// GroupUnreadVolumes joins the volumes of a guest that one reason has kept from being read. Each other result is a group of its own.
func GroupUnreadVolumes(tests []*homelabv1.VolumeTest) (groups []TestGroup) {
	for _, t := range tests {
		i := slices.IndexFunc(groups, func(g TestGroup) bool {
			return g.Test.GetContent() == nil && t.GetContent() == nil && g.Test.GetGuest() == t.GetGuest() && g.Test.GetReason() == t.GetReason()
		})
		if i < 0 {
			groups = append(groups, TestGroup{t, []string{t.GetName()}})
		} else {
			groups[i].Names = append(groups[i].Names, t.GetName())
		}
	}
	return groups
}

// DescribeLoss says what a volume has, and what it had.
func DescribeLoss(loss *homelabv1.FileLoss) string {
	describe := func(t *homelabv1.FileTotals) string {
		return human.Files(t.GetFiles()) + " with " + human.Size(t.GetBytes())
	}
	if loss.GetLeft().GetFiles() == 0 {
		return "it is empty, but had " + describe(loss.GetHad())
	}
	return "it has " + describe(loss.GetLeft()) + ", but had " + describe(loss.GetHad())
}
