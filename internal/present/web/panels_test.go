package web

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

// homeOfOneHost has one server, an application that is down, a tested backup, and updates.
func homeOfOneHost() *controllerv1.StatusResponse {
	status := fleetOf(1, 1)
	status.Cluster = &controllerv1.ClusterStatus{
		Api: fact.Yes(""), Etcd: fact.Yes(""), Voters: 1, HealthyVoters: 1, Quorum: 1, VoterGuests: 1, VoterGuestsNeeded: 1,
		Applications: []*homelabv1.Application{{Name: "apps/idle"}, {Name: "apps/photos", Wanted: 1, Reason: "CrashLoopBackOff"}, {Name: "apps/wiki", Wanted: 2, Ready: 2}},
		Volumes: []*homelabv1.VolumeStatus{{
			Name: "pvc-1", Claim: "apps/data", Guest: "k3s-1", Coverage: homelabv1.Coverage_COVERAGE_BACKED_UP,
			Backup:   &homelabv1.VolumeBackup{Archive: &homelabv1.Archive{Volid: "nas:backup/a", At: at(3 * time.Hour)}},
			Archives: []*homelabv1.ArchiveTime{{Volid: "nas:backup/a", At: at(3 * time.Hour)}, {Volid: "nas:backup/b", At: at(9 * time.Hour)}},
		}},
	}
	status.Guests[0].Tests = []*homelabv1.VolumeTest{{Name: "apps/data", Guest: "k3s-1", Passed: at(time.Hour),
		Good: status.GetCluster().GetVolumes()[0].GetArchives()[1]}}
	status.Hosts[0].Observation.Packages = &homelabv1.Packages{Updates: 16}
	return status
}

func TestOverviewShowsApplicationsBackupsAndUpdates(t *testing.T) {
	page := getPage(t, pagesOf(t, &fakeController{status: homeOfOneHost()}, true), "/", http.StatusOK)
	wantTexts(t, page, "1 of 2 running", "0 of 1 ready", "CrashLoopBackOff", "scaled to zero", "3 h ago on nas", "test: passed (backup of 9 h ago)",
		"16 updates", "/plan?do=update-hosts")
	wantNoTexts(t, page, "1 needed", "Search guests")

	forViewer := getPage(t, pagesOf(t, &fakeController{status: homeOfOneHost()}, false), "/", http.StatusOK)
	wantNoTexts(t, forViewer, "Plan the update")
}

func TestOverviewShowsNoApplicationFromAnOldReading(t *testing.T) {
	status := homeOfOneHost()
	status.Cluster.AddOnsUnknown = "the request timed out"

	wantNoTexts(t, getPage(t, pagesOf(t, &fakeController{status: status}, false), "/", http.StatusOK), "2 of 2 ready", "of 2 running")
}

func TestOverviewFoldsNoApplicationThatIsDown(t *testing.T) {
	status := fleetOf(50, 50)
	for n := range 200 {
		status.Cluster.Applications = append(status.Cluster.Applications, &homelabv1.Application{Name: fmt.Sprint("apps/a", n), Wanted: 1, Ready: 1})
	}
	status.Cluster.Applications[199].Ready = 0

	page := getPage(t, pagesOf(t, &fakeController{status: status}, false), "/", http.StatusOK)
	open, _, _ := strings.Cut(page, "192 more")
	expect.Contains(t, open, "0 of 1 ready")
	expect.Absent(t, open, "apps/a198")
}
