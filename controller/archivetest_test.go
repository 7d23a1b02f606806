package controller

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/test/expect"
)

func (a cliAgent) CountFiles(_ context.Context, req *agentv1.CountFilesRequest) (resp *agentv1.CountFilesResponse, _ error) {
	resp = &agentv1.CountFilesResponse{Backups: slices.Repeat([]*agentv1.BackupTotals{{}}, len(req.GetBackups()))}
	a.f.withLock(func() {
		if a.fleet.files.listsHang {
			resp = &agentv1.CountFilesResponse{Pending: true}
		}
	})
	return resp, nil
}

// changeArchives carries out the changes of a pruning.
func (f *cliFleet) changeArchives(pruning *homelabv1.ArchivePruning) (err error) {
	f.withLock(func() {
		if err = f.files.notesFail; err != nil {
			return
		}
		for _, c := range pruning.GetChanges() {
			if i := slices.IndexFunc(f.files.archives, func(a *homelabv1.Archive) bool { return a.GetVolid() == c.GetArchive().GetVolid() }); i >= 0 {
				f.files.archives[i].Words = c.GetWords()
				f.files.archives[i].Protected = c.GetProtected()
			}
		}
	})
	return err
}

func (f *cliFleet) answerTest(req *agentv1.CopyFilesRequest) *agentv1.CopyFilesResponse {
	resp := &agentv1.CopyFilesResponse{}
	if req.GetTests() {
		f.withLock(func() {
			f.files.tests = append(f.files.tests, req.GetFiles())
			for range req.GetFiles().GetTargets() {
				resp.Contents = append(resp.Contents, f.files.saved)
			}
		})
	}
	return resp
}

func withTestedAndNewerBackup(f *cliFleet) {
	withBackup(f)
	f.mustRun("volumes test worker-1 --yes")
	f.addBackup(&homelabv1.VolumeContent{Files: 4})
}

// mustExit runs a command, checks its exit code, and returns its output in one line.
func (f *cliFleet) mustExit(want int, line string) string {
	f.T.Helper()
	code, out := f.hlctl(f.T.Context(), strings.Fields(line)...)
	if code != want {
		f.T.Fatalf("exit code = %d, want %d\n%s", code, want, out)
	}
	return strings.Join(strings.Fields(out), " ")
}

func isHeld(a *homelabv1.Archive) bool { return slices.ContainsFunc(a.GetWords(), backupjob.IsHold) }

func (s *fakeFiles) held() (names []string) {
	for _, archive := range xslices.Filter(s.archives, isHeld) {
		names = append(names, path.Base(archive.GetVolid()))
	}
	return names
}

// mustHold lets the controller write its holds, and checks which archives have one.
func (f *cliFleet) mustHold(want string) {
	f.T.Helper()
	f.c.reconcileOnce(f.T)
	f.withLock(func() { expect.Equal(f.T, "held archives", strings.Join(f.files.held(), " "), want) })
}

func (f *cliFleet) countTests() (n int) {
	f.withLock(func() { n = len(f.files.tests) })
	return n
}

func newFleetWithBackup(t *testing.T) *cliFleet {
	t.Helper()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
	withBackup(f)
	f.mustRun("volumes")
	return f
}

func (f *cliFleet) applyBackups(keys string) string {
	f.T.Helper()
	f.Write("homelab.yaml", append(cliCommand{hosts: 1, quickStart: true}.spec(), "\nbackups: {"+keys+"}\n"...))
	return f.mustExit(0, "apply -f homelab.yaml --yes")
}

func (f *cliFleet) enableWeeklyTests() {
	f.T.Helper()
	expect.Contains(f.T, f.applyBackups("test: weekly"), "backups.test")
}

// passNight makes a backup with that many files after a while, prunes all but three archives and the held ones, and lets the
// controller do what is due.
func (f *cliFleet) passNight(after time.Duration, files int64) {
	f.clock.advance(after - time.Hour)
	f.addBackup(&homelabv1.VolumeContent{Files: files})
	f.withLock(func() {
		old := slices.Clone(f.files.archives[:max(0, len(f.files.archives)-3)])
		f.files.archives = slices.DeleteFunc(f.files.archives, func(a *homelabv1.Archive) bool { return slices.Contains(old, a) && !isHeld(a) })
	})

	f.c.watcher.RefreshArchives(f.T.Context())
	f.c.reconcileOnce(f.T)
	f.c.reconcileOnce(f.T) // it writes the hold after a test
	expect.NoError(f.T, "Check", f.c.watcher.Check(f.T.Context()))
}

func TestHoldFollowsTheBackupsThatPass(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)

	expect.Contains(t, f.mustExit(0, "volumes test worker-1 --yes"), "3 files restored")
	f.mustHold("1.vma")
	expect.Contains(t, f.mustExit(0, "volumes ls apps/photos"), "TESTED KEPT FOR", "1.vma passed test")

	f.addBackup(&homelabv1.VolumeContent{})
	expect.Contains(t, f.mustExit(3, "volumes test worker-1 --yes"), "empty, but had 3 files", "hlctl volumes restore apps/photos --from 1.vma")
	expect.Contains(t, f.mustExit(3, "volumes test worker-1 --yes"), "empty, but had 3 files")
	expect.Contains(t, f.mustExit(0, "status"), "The backup of apps/photos has failed its test")
	f.mustHold("1.vma")

	f.mustExit(0, "volumes test --accept worker-1 --yes")
	expect.Absent(t, f.mustExit(0, "status"), "failed its test")
	f.mustHold("2.vma")
}

func TestProtectionByAPersonIsNeverEnded(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.withLock(func() { f.files.archives[0].Protected = true })
	f.mustExit(0, "volumes test worker-1 --yes")
	f.mustHold("1.vma")

	f.addBackup(&homelabv1.VolumeContent{Files: 4})
	f.mustExit(0, "volumes test worker-1 --yes")
	f.mustHold("2.vma")
	expect.Equal(t, "flag of the first archive", f.files.archives[0].GetProtected(), true)
	expect.Equal(t, "flag of the second archive", f.files.archives[1].GetProtected(), false)
}

func TestHoldThatCannotBeWrittenIsAProblem(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)

	f.withLock(func() { f.files.notesFail = errdefs.Errorf(errdefs.ErrRefused, "no space left on device") })
	f.mustExit(0, "volumes test worker-1 --yes")
	f.mustHold("")
	expect.Contains(t, f.mustExit(0, "status"), "could not be pruned or held", "no space left")

	f.withLock(func() { f.files.notesFail = nil })
	f.clock.advance(time.Minute)
	f.mustRun("volumes")
	f.mustHold("1.vma")
	f.mustHold("1.vma")
	expect.Absent(t, f.mustExit(0, "status"), "could not be pruned or held")
}

func TestTotalsThatNeverArriveAreAProblem(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	statusAfter := func(wait time.Duration) string {
		f.clock.advance(wait)
		f.mustRun("volumes")
		f.c.reconcileOnce(t)
		return f.mustExit(0, "status")
	}

	f.withLock(func() { f.files.listsHang = true })
	f.addBackup(&homelabv1.VolumeContent{Files: 3})
	expect.Absent(t, statusAfter(time.Minute), "could not be pruned or held")
	expect.Contains(t, statusAfter(13*time.Hour), "could not be pruned or held", "the file lists of the new backups cannot be read")

	f.withLock(func() { f.files.listsHang = false })
	expect.Absent(t, statusAfter(time.Minute), "could not be pruned or held")
}

func TestNoBackupIsOpenedWithoutAYesOrDuringAPause(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)

	expect.Contains(t, f.mustExit(1, "volumes test worker-1"), "--yes")
	expect.Contains(t, f.mustExit(2, "volumes test worker-1 --dry-run"), "apps/photos in the backup from")
	f.c.pauseNow(t, "not now")
	expect.Contains(t, f.mustExit(1, "volumes test worker-1 --yes"), "paused")
	expect.Equal(t, "tests", f.countTests(), 0)
}

func TestUnattendedTestRunsOncePerIntervalUnlessPaused(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.enableWeeklyTests()
	testsAfter := func(d time.Duration) int {
		f.clock.advance(d)
		f.c.reconcileOnce(t)
		return f.countTests()
	}

	expect.Equal(t, "tests at first", testsAfter(0), 1)
	expect.Equal(t, "bandwidth", f.files.tests[0].GetBandwidth(), 40<<20)
	f.passNight(5*day, 3)
	expect.Equal(t, "tests after five days", testsAfter(0), 1)
	expect.Equal(t, "tests without a new backup", testsAfter(5*day), 1)
	expect.Absent(t, f.mustExit(0, "status"), "overdue")

	f.c.pauseNow(t, "not now")
	f.passNight(day, 3)
	expect.Equal(t, "tests during a pause", testsAfter(2*day), 1)
	expect.Contains(t, f.mustExit(0, "status"), "The test of the backup of worker-1 is overdue")

	f.c.resumeNow(t, "")
	expect.Equal(t, "tests after the pause", testsAfter(0), 2)
	expect.Absent(t, f.mustExit(0, "status"), "overdue")
}

func TestNoTestRunsUnattendedWithoutABackupStorage(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)

	f.clock.advance(40 * day)
	f.c.reconcileOnce(t)
	expect.Equal(t, "tests", f.countTests(), 0)
}

func TestUnattendedTestThatFailsIsRetriedDailyAndBecomesOverdue(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	attempts := 0
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetAction() != homelabv1.Action_ACTION_COPY_FILES {
			return do()
		}
		f.withLock(func() { attempts++ })
		return errdefs.Errorf(errdefs.ErrRefused, "the NAS does not respond")
	}))
	f.enableWeeklyTests()

	for range 6 {
		f.c.reconcileOnce(t)
		f.clock.advance(day/2 + time.Minute)
	}
	expect.Equal(t, "attempts", attempts, 3)
	expect.Contains(t, f.mustExit(0, "status"), "is overdue", "the NAS does not respond")
	f.mustHold("")
}

func TestRestoreOfFilesEndsATestFirst(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	unpacks := make(chan struct{})
	f.files.whileUnpacking = func() {
		f.files.whileUnpacking = nil
		close(unpacks)
	}
	tested := make(chan string)
	go func() {
		_, out := f.hlctl(t.Context(), "volumes", "test", "worker-1", "--yes")
		tested <- strings.Join(strings.Fields(out), " ")
	}()

	<-unpacks
	f.mustRun("volumes restore apps/photos --yes")
	expect.Contains(t, <-tested, "not tested stopped, because run", "(copy files from a backup into worker-1")
}

func TestUnattendedTestGivesWay(t *testing.T) {
	t.Parallel()
	for reason, begin := range map[string]func(*cliFleet){
		"is in progress": func(f *cliFleet) { f.mustExitBesideRuns(0, "guests restart server-1 --yes") },
		"Proxmox has begun a backup": func(f *cliFleet) {
			f.withLock(func() { f.files.isBackingUp = true })
			f.c.Fleet.Observer.Observe(f.T.Context(), []fleet.Target{{Name: "pve1"}})
		},
		"changes are paused": func(f *cliFleet) { f.c.pauseNow(f.T, "not now") },
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			f := newFleetWithBackup(t)
			f.withLock(func() { f.files.whileUnpacking = func() { begin(f) } })
			f.enableWeeklyTests()

			f.c.reconcileOnce(t)
			expect.Contains(t, f.mustExit(0, "volumes -o json"), `"result": "not-tested"`, reason)
			expect.Contains(t, f.describe(), "copies 0")
		})
	}
}

func TestUnattendedTestGivesWayToAPerson(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.enableWeeklyTests()
	reads := make(chan struct{})
	f.files.whileUnpacking = func() {
		f.files.whileUnpacking = nil
		close(reads)
	}
	sp := must(f.c.Specs(t.Context())).Managed()[0].Complete
	f.c.reconciler.Reconcile(t.Context(), sp, must(f.c.ReadState(t.Context(), sp, rpc.ProbeGuests)))

	<-reads
	expect.Contains(t, f.mustExitBesideRuns(0, "runs"), "running", "test volumes worker-1")
	expect.Equal(t, "the run that an upgrade sees", must(f.c.client.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true})).GetRun(), 0)
	expect.Contains(t, f.mustExit(0, "volumes test worker-1 --yes"), "3 files restored")
}

func TestUnreadableVolumeIsANoteAndNeverOverdue(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.enableWeeklyTests()
	f.withLock(func() { f.files.saved = &homelabv1.VolumeContent{Unsupported: "worker-1 needs python3"} })

	f.c.reconcileOnce(t)
	f.clock.advance(20 * day)

	_, doctor := f.hlctl(t.Context(), "doctor")
	expect.Contains(t, doctor, "The backup of apps/photos cannot be tested: worker-1 needs")
	expect.Absent(t, doctor, "The test of the backup")
}

func TestRestoreSkipsABackupThatHasFailed(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.mustRun("volumes test worker-1 --yes")
	f.addBackup(&homelabv1.VolumeContent{Files: 3, Damaged: []string{"app.db"}})
	expect.Contains(t, f.mustExit(0, "volumes"), "passed (backup of")
	f.mustExit(3, "volumes test apps/photos --yes")

	expect.Contains(t, f.mustExit(0, "volumes ls apps/photos"), "2.vma failed", "1.vma passed")
	expect.Contains(t, f.mustExit(2, "volumes restore apps/photos/app.db --dry-run"), "(1 h ago)", "has failed its test there", "--from 2.vma")

	f.addBackup(&homelabv1.VolumeContent{Files: 3})
	expect.Contains(t, f.mustExit(2, "volumes restore apps/photos --dry-run"), "may have the same fault", "--from 1.vma")

	f.withLock(func() { f.files.archives = f.files.archives[1:2] })
	f.mustRun("volumes")
	_, refusal := f.hlctl(t.Context(), "volumes", "restore", "apps/photos", "--yes")
	expect.Contains(t, refusal, "each backup", "--from 2.vma")
	expect.Contains(t, f.mustExit(1, "volumes test --accept apps/fotos --yes"), "no guest or volume apps/fotos")
}

// newFleetWithNightlyBackups has only backups.storage, and 200 files in its first night.
func newFleetWithNightlyBackups(t *testing.T) *cliFleet {
	t.Helper()
	f := newFleetWithBackup(t)
	f.applyBackups("storage: local")
	f.passNight(day, 200)
	return f
}

func (f *cliFleet) addWebhook() *webhook {
	hook := newWebhook(f.T)
	must(f.c.client.AddNotifyUrl(f.T.Context(), &controllerv1.AddNotifyUrlRequest{Url: hook.url}))
	return hook
}

// notifiedKinds returns the kind of each problem that was sent. It omits those whose remedy does not follow the test's clock.
func (w *webhook) notifiedKinds() (kinds []string) {
	for _, match := range regexp.MustCompile(`\((?:warning|critical), ([\w-]+)\)`).FindAllStringSubmatch(w.received(), -1) {
		if !slices.Contains([]string{"certificate-expires", "backup-overdue", "snapshot-overdue"}, match[1]) {
			kinds = append(kinds, match[1])
		}
	}
	return kinds
}

func TestWipedLibraryIsReportedOnceAndComesBackAfterSixtyNights(t *testing.T) {
	t.Parallel()
	f := newFleetWithNightlyBackups(t)
	hook := f.addWebhook()

	for range 60 {
		f.passNight(day, 1)
	}

	expect.Equal(t, "tests", f.countTests(), 9)
	waitUntil(t, "a notification", func() bool { return len(hook.notifiedKinds()) > 0 })
	expect.DeepEqual(t, "notifications", hook.notifiedKinds(), []string{"backup-test-failed"})
	message := hook.received()
	expect.Contains(t, message, "only 1 file, but had 200 files")

	goBack := regexp.MustCompile(`volumes restore \S+ --from [\w.]+`).FindString(message)
	expect.Equal(t, "the printed command", goBack, "volumes restore apps/photos --from 2.vma")
	f.mustHold("2.vma")
	goBack = strings.Replace(goBack, "2.vma", "local:backup/2.vma", 1) // hlctl knows a file name by Proxmox's prefix
	expect.Contains(t, f.mustExit(0, goBack+" --yes"), "60 days ago")
	expect.Contains(t, f.describe(), "restarts 1")
}

func TestSixtyHealthyNightsWithADownloadFolderSendNothing(t *testing.T) {
	t.Parallel()
	f := newFleetWithNightlyBackups(t)
	f.addBackup(&homelabv1.VolumeContent{})
	f.mustExit(3, "volumes test apps/photos --yes")
	f.mustExit(0, "volumes test --accept apps/photos --yes")
	f.passNight(day, 0)
	hook := f.addWebhook()

	for night := range int64(60) {
		f.passNight(day, night%2*300)
	}

	expect.None(t, "notifications", hook.notifiedKinds())
	expect.Equal(t, "tests", f.countTests(), 11)
	expect.Equal(t, "held archives", len(f.files.held()), 1)
}

func TestResultsNameTheirSpecAmongSeveral(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.mustRun("volumes test --yes")
	f.addBackup(&homelabv1.VolumeContent{})
	f.Write("homelab.yaml", []byte("apiVersion: homelab/v1\nname: other\nhosts: {pve1: {}}\nguests: {}\n"))
	f.mustRun("apply -f homelab.yaml --new-spec other --yes")

	expect.Contains(t, f.mustExit(3, "volumes test --yes"), "lab: apps/photos", "hlctl --spec lab volumes restore", "hlctl --spec lab volumes test --accept")
}

func TestPlanOfARestoreCancelsNoTest(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetAction() == homelabv1.Action_ACTION_COPY_FILES {
			files := &controllerv1.FilesRequest{Targets: []string{"apps/photos"}}
			op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_RESTORE_FILES, Files: files}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			_, err := f.c.client.Plan(ctx, &controllerv1.PlanRequest{Operation: op})
			expect.NoError(t, "Plan", err)
		}
		return do()
	}))

	f.mustExit(0, "volumes test worker-1 --yes")
}
