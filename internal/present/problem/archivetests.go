package problem

import (
	"slices"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// judgeBackupTests adds a problem for each of the guest's volumes whose backup has failed its test, and one for the overdue tests.
func (j *judge) judgeBackupTests(g *controllerv1.GuestStatus) {
	for _, group := range words.GroupUnreadVolumes(g.GetTests()) {
		if t := group.Test; t.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED {
			goBack, accept := words.FailedTestFixes(t, j.now)
			p := j.add(BackupTestFailed, Subject{Type: Cluster, Name: t.GetName()}, goBack, "The backup of %s has failed its test",
				human.Abbreviate(group.Names, maxNames))
			p.Detail = t.GetReason()
			p.Else = accept
		}
	}

	if i := slices.IndexFunc(g.GetTests(), (*homelabv1.VolumeTest).GetOverdue); i >= 0 {
		t := g.GetTests()[i]
		p := j.add(BackupTestOverdue, guestSubject(g), remediation.TestVolumes.To("to test it now", g.GetName()), "The test of the backup of %s is overdue", g.GetName())
		p.Detail = human.Join(": ", t.GetName(), human.FirstLine(t.GetReason()))
	}
}

// OfUntestedBackups returns a remark for each guest with a volume that a test cannot read by design. Only doctor shows it.
func OfUntestedBackups(status *controllerv1.StatusResponse) (all List) {
	for _, s := range Specs(status) {
		for _, g := range s.GetGuests() {
			if i := slices.IndexFunc(g.GetTests(), (*homelabv1.VolumeTest).GetUnsupported); i >= 0 {
				t := g.GetTests()[i]
				p := remarkOnCluster(s, BackupUntested, "The backup of "+t.GetName()+" cannot be tested",
					remediation.Manual("to check it by hand, see "+words.FilesWithoutHomelab))
				p.Subject = guestSubject(g)
				p.Detail = human.FirstLine(t.GetReason())
				all = append(all, p)
			}
		}
	}
	return all
}
