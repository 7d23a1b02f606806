package plan

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/plan/rollout"
	"github.com/homeiac/homelab/controller/plan/steps"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// BackupTest is the plan for the test of a guest's newest backup.
type BackupTest struct {
	decide.BackupTest
	// Step opens the backup. It is nil if no volume can be tested.
	Step *homelabv1.Step
}

// MakeBackupTest returns the test for a guest.
func MakeBackupTest(st *assess.State, g *assess.Guest) BackupTest {
	t := BackupTest{BackupTest: decide.PlanBackupTest(st, g)}
	if t.Copy != nil {
		all, _ := steps.Build([]*rollout.Task{{Decision: t.Copy}}) // one task makes no circle
		t.Step = all[0]
	}
	return t
}
