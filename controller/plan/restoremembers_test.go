package plan_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// addClaim gives the worker the claim apps/NAME on its data disk. It is in the backups that are newer than its age.
func (s *restoreStory) addClaim(name string, age time.Duration) {
	folder := "/data/" + name
	volume := &homelabv1.LocalVolume{Node: "worker", Claim: "apps/" + name, Name: "pvc-" + name, Path: folder, Created: s.ago(age)}
	s.nodes.LocalVolumes = append(s.nodes.LocalVolumes, volume)
	s.folders.WithFiles = append(s.folders.WithFiles, folder)
	s.folders.Disks[folder] = &homelabv1.FolderDisk{Slot: "scsi1", Created: s.ago(age)}
}

func (s *restoreStory) markRestored(names ...string) {
	for _, name := range names {
		s.worker.SetAside = append(s.worker.SetAside, &homelabv1.SetAsideFiles{Entry: "/data/.hl-restore/old-" + name, Target: "/data/" + name})
	}
}

func TestClaimsThatAreOnlyValidTogetherGoBackTogether(t *testing.T) {
	const old, recent, ofToday = 10 * day, 2 * day, time.Minute
	member := func(pod string, claims ...string) *homelabv1.ClaimUser {
		return &homelabv1.ClaimUser{Pod: pod, Workload: "Cluster apps/db", Claims: claims, OfOperator: true}
	}
	ofSet := func(pod string, claims ...string) *homelabv1.ClaimUser {
		return &homelabv1.ClaimUser{Pod: pod, Workload: "StatefulSet apps/db", Claims: claims}
	}
	first := member("apps/db-1", "apps/db-1", "apps/wal-1")
	second := member("apps/db-2", "apps/db-2", "apps/wal-2")
	alone := []*homelabv1.ClaimUser{first}
	both := []*homelabv1.ClaimUser{first, second}
	wholePod := func(s *restoreStory) { s.request.Targets = first.GetClaims() }
	plainPod := []*homelabv1.ClaimUser{ofSet("apps/db-1", "apps/db-1", "apps/wal-1")}
	withDatabase := func(name string) func(*restoreStory) {
		found := &homelabv1.FolderComparison{Databases: []*homelabv1.FoundDatabase{{OfServer: true}}}
		return func(s *restoreStory) {
			s.request.Folders = map[string]assess.ComparedFolder{name: {FolderComparison: found}}
		}
	}
	folderAt := func(name string) func(*restoreStory) {
		return func(s *restoreStory) {
			s.request.Targets = []string{name}
			s.request.Archive = "3.vma"
			withDatabase(name)(s)
		}
	}
	onlyFolder := folderAt("apps/db-1/pgdata")

	for name, c := range map[string]struct {
		members   []*homelabv1.ClaimUser
		secondAge time.Duration
		change    func(*restoreStory)
		runs      bool
		want      string
	}{
		"without its log": {members: alone, want: "hlctl volumes restore apps/db-1 apps/wal-1\n"},
		"with its log":    {members: alone, change: wholePod, runs: true},
		"a plain StatefulSet": {
			members: []*homelabv1.ClaimUser{{Pod: "apps/db-1", Claims: first.GetClaims()}}, runs: true,
		},
		"a database of any pod": {
			members: []*homelabv1.ClaimUser{ofSet("apps/db-1", "apps/db-1", "apps/wal-1", "apps/nas")}, change: withDatabase("apps/db-1"),
			want: "hlctl volumes restore apps/db-1 apps/wal-1\n",
		},
		"the log of such a database": {
			members: plainPod, change: withDatabase("apps/wal-1"), want: "hlctl volumes restore apps/db-1 apps/wal-1\n",
		},
		"the folder of such a database": {
			members: plainPod, change: onlyFolder, want: "hlctl volumes restore apps/db-1 apps/wal-1 --from 3.vma\n",
		},
		"that folder as a path in its guest": {
			members: plainPod, change: folderAt("worker:/data/db-1"), want: "hlctl volumes restore apps/db-1 apps/wal-1 --from 3.vma\n",
		},
		"the folder of a database with one claim": {members: []*homelabv1.ClaimUser{ofSet("apps/db-1", "apps/db-1", "apps/nas")}, change: onlyFolder, runs: true},
		"a claim that could not be listed": {
			members: plainPod, want: "it is unknown whether apps/wal-1 has a database",
			change: func(s *restoreStory) {
				s.request.Folders = map[string]assess.ComparedFolder{"apps/wal-1": {Failure: "timeout"}}
			},
		},
		"a claim that members share": {
			members:   []*homelabv1.ClaimUser{ofSet("apps/db-1", "apps/db-1", "apps/nas"), ofSet("apps/db-2", "apps/db-2", "apps/nas")},
			secondAge: ofToday, runs: true, want: "delete pod/db-2 pvc/db-2\n",
		},
		"another member of a StatefulSet": {
			members:   []*homelabv1.ClaimUser{ofSet("apps/db-1", "apps/db-1"), ofSet("apps/db-2", "apps/db-2", "apps/cache-2")},
			secondAge: old, want: "hlctl volumes restore apps/db-1 apps/db-2\n",
		},
		"a log without a backup": {
			members: []*homelabv1.ClaimUser{member("apps/db-1", "apps/db-1", "apps/wal-2")}, secondAge: ofToday, want: "apps/wal-2 has no backup",
		},
		"another member":          {members: both, secondAge: old, want: "hlctl volumes restore apps/db-1 apps/wal-1 apps/db-2 apps/wal-2\n"},
		"a member without backup": {members: both, secondAge: ofToday, change: wholePod, runs: true, want: "delete pod/db-2 pvc/db-2 pvc/wal-2"},
		"a member that is newer than --from": {
			members: both, secondAge: recent, want: "hlctl volumes restore apps/db-1 apps/wal-1 --from 3.vma\n",
			change: func(s *restoreStory) { s.request.Archive = "3.vma" },
		},
		"two backups of one night": {
			members: []*homelabv1.ClaimUser{member("apps/db-1", "apps/db-1", "apps/photos")}, want: "different backups",
			change: func(s *restoreStory) {
				s.request.Targets = append(s.request.Targets, "apps/photos")
				s.addArchive(day - 2*time.Hour) // it lacks the data disk
			},
		},
		"an undo": {
			members: both, secondAge: old, want: "hlctl volumes restore apps/db-1 apps/wal-1 --undo\n",
			change: func(s *restoreStory) {
				s.request.Undo = true
				s.markRestored("db-1", "wal-1")
			},
		},
		"the undo of a restore without the log": {
			members: alone, runs: true,
			change: func(s *restoreStory) {
				s.request.Undo = true
				s.markRestored("db-1")
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRestoreStory(t, "apps/db-1")
			s.addClaim("db-1", old)
			s.addClaim("wal-1", old)
			s.addClaim("db-2", c.secondAge)
			s.addClaim("wal-2", c.secondAge)
			if c.change != nil {
				c.change(s)
			}

			p := s.planRestore()
			plan.CheckMembers(p, assess.Of(s.want, s.seen, s.now), c.members)

			expect.Equal(t, "it has steps\n"+render(p), len(p.GetSteps()) > 0, c.runs)
			expect.Contains(t, renderProse(p), c.want)
		})
	}
}
