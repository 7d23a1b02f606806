package words

import (
	"fmt"
	"path"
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

// LastPass says in a few words when a volume's backup last passed its test. t may be nil.
func LastPass(t *homelabv1.VolumeTest, now time.Time) string {
	switch {
	case t == nil:
		return ""
	case t.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED:
		return "failed"
	case t.GetPassed() == nil:
		return "never"
	}
	return human.Span(now.Sub(t.GetPassed().AsTime())) + " ago"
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

// FailedTestFixes returns the fixes after a failed test: the command that goes back to the protected backup, if there is one, and the
// command that accepts the new state.
func FailedTestFixes(t *homelabv1.VolumeTest, now time.Time) (goBack, accept remediation.Fix) {
	if t.GetArchiveDamaged() {
		return remediation.CreateBackup.To("check the backup storage; to replace the archive", t.GetGuest()), remediation.TestVolumes.To("then", t.GetGuest())
	}

	accept = remediation.TestVolumes.To("if the new state is right", "--accept", t.GetGuest())
	if t.GetGood() == nil {
		return remediation.ListBackups.To("no backup has passed; to see the earlier ones", t.GetName()), accept
	}

	purpose := "the backup of " + BackupTime(t.GetGood().GetAt().AsTime(), now) + " has passed, and is protected; to go back"
	return remediation.RestoreFiles.To(purpose, t.GetName(), "--from", path.Base(t.GetGood().GetVolid())), accept
}
