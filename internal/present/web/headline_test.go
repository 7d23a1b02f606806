package web

import (
	"net/http"
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/test/expect"
)

func TestHeadlineIsNeverGreenerThanThePage(t *testing.T) {
	type application = homelabv1.Application
	type volume = homelabv1.VolumeStatus
	const none, unknown = homelabv1.Coverage_COVERAGE_NONE, homelabv1.Coverage_COVERAGE_UNKNOWN
	const noBackup = "No backup is known for apps/data"

	for name, c := range map[string]struct {
		change   func(*controllerv1.ClusterStatus, *application, *volume)
		headline string
		says     []string
	}{
		"all is well": {func(*controllerv1.ClusterStatus, *application, *volume) {}, "Everything is healthy", nil},
		"an application has just crashed": {
			func(_ *controllerv1.ClusterStatus, a *application, _ *volume) { a.Ready = 0 },
			"No pod is Ready for apps/wiki", []string{"0 of 2 ready"},
		},
		"one of two pods is Ready": {func(_ *controllerv1.ClusterStatus, a *application, _ *volume) { a.Ready = 1 }, "Not all pods are Ready for apps/wiki", nil},
		"the applications are unknown": {
			func(c *controllerv1.ClusterStatus, _ *application, _ *volume) { c.AddOnsUnknown = "timeout" }, "The state of the applications is unknown", nil,
		},
		"the jobs are unknown": {
			func(_ *controllerv1.ClusterStatus, _ *application, v *volume) { v.Coverage = none }, noBackup, []string{"the backup jobs of its host are unknown"},
		},
		"no job": {
			func(_ *controllerv1.ClusterStatus, _ *application, v *volume) {
				v.Coverage = none
				v.Selection = homelabv1.BackupSelection_BACKUP_SELECTION_NOT_SELECTED
			},
			noBackup, []string{"apps/data: selected by no backup job", "set backups.storage in the Spec"},
		},
		"a job that has not run": {
			func(_ *controllerv1.ClusterStatus, _ *application, v *volume) {
				v.Coverage = none
				v.Selection = homelabv1.BackupSelection_BACKUP_SELECTION_SELECTED
			},
			noBackup, []string{"in no backup yet", "run it now in Proxmox"},
		},
		"the NAS is off": {
			func(_ *controllerv1.ClusterStatus, _ *application, v *volume) {
				v.Coverage = unknown
				v.Reason = "storage nas could not be listed"
			},
			noBackup, []string{"apps/data: storage nas could not be listed", "<code>hlctl volumes</code>"},
		},
		"a backup on the same host": {
			func(_ *controllerv1.ClusterStatus, _ *application, v *volume) { v.Backup.SameHost = true }, "No backup on another machine is known for apps/data", nil,
		},
		"the Spec excludes the volume": {
			func(_ *controllerv1.ClusterStatus, _ *application, v *volume) {
				v.Coverage = none
				v.Selection = homelabv1.BackupSelection_BACKUP_SELECTION_EXCLUDED
			},
			"Everything is healthy", []string{`state idle">none (excluded in the Spec)`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			status := homeOfOneHost()
			status.Cluster.Applications = status.GetCluster().GetApplications()[2:]
			c.change(status.GetCluster(), status.GetCluster().GetApplications()[0], status.GetCluster().GetVolumes()[0])

			page := getPage(t, pagesOf(t, &fakeController{status: status}, false), "/", http.StatusOK)
			wantTexts(t, page, append(c.says, "<title>"+c.headline+" - ")...)
		})
	}
}

func TestWhatIsNotCheckedYetIsNoFailure(t *testing.T) {
	for unchecked, want := range map[bool]problem.Headline{
		true:  {Text: "Kubernetes has not been checked yet", Severity: problem.Info},
		false: {Text: "Kubernetes does not respond", Severity: problem.Critical},
	} {
		status := fleetOf(1, 1)
		status.Hosts[0].GuestsUnchecked = unchecked
		status.Guests[0].Health = controllerv1.Health_HEALTH_UNKNOWN
		status.Cluster = &controllerv1.ClusterStatus{
			Api: fact.Unknown("not checked"), VoterGuests: 1, VoterGuestsNeeded: 1, VoterCount: &controllerv1.VoterCount{All: 1},
			Findings: []*controllerv1.ClusterFinding{{Kind: "unknown"}},
		}

		r := judgeStatus(status, noon)
		expect.Equal(t, "headline", problem.HeadlineOf(status, r.problems), want)
		expect.Equal(t, "the guest counts as not checked", facts(r)[1] == "1 guest not checked yet", unchecked)
	}
}
