package controller

import (
	"context"
	"errors"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func (a sweptAgent) ProtectArchive(_ context.Context, req *agentv1.ProtectArchiveRequest) (_ *agentv1.ProtectArchiveResponse, err error) {
	a.f.withLock(func() {
		if err = a.swept.files.protectionFails; err != nil {
			return
		}
		for _, archive := range a.swept.files.archives {
			if archive.GetVolid() == req.GetArchive() {
				archive.Protected = req.GetProtected()
			}
		}
	})
	return &agentv1.ProtectArchiveResponse{}, err
}

func (f *sweptFleet) answerTest(req *agentv1.CopyFilesRequest) *agentv1.CopyFilesResponse {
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

func withTestedAndNewerBackup(f *sweptFleet) {
	withBackup(f)
	f.mustRun("volumes test worker-1 --yes")
	f.addBackup(&homelabv1.VolumeContent{Files: 4})
}

// mustExit runs a command, checks its exit code, and returns its output in one line.
func (f *sweptFleet) mustExit(want int, line string) string {
	f.T.Helper()
	code, out := f.hlctl(f.T.Context(), strings.Fields(line)...)
	if code != want {
		f.T.Fatalf("exit code = %d, want %d\n%s", code, want, out)
	}
	return strings.Join(strings.Fields(out), " ")
}

func (s *sweptFiles) protected() (names []string) {
	for _, archive := range s.archives {
		if archive.GetProtected() {
			names = append(names, path.Base(archive.GetVolid()))
		}
	}
	return names
}

func (f *sweptFleet) mustProtect(want string) {
	f.T.Helper()
	f.withLock(func() { expect.Equal(f.T, "protected archives", strings.Join(f.files.protected(), " "), want) })
}

func (f *sweptFleet) countTests() (n int) {
	f.withLock(func() { n = len(f.files.tests) })
	return n
}

func newFleetWithBackup(t *testing.T) *sweptFleet {
	t.Helper()
	f := newSweptFleetFor(t, sweptCommand{hosts: 1, quickStart: true})
	withBackup(f)
	f.mustRun("volumes")
	return f
}

func (f *sweptFleet) enableWeeklyTests() {
	f.T.Helper()
	f.Write("homelab.yaml", append(sweptCommand{hosts: 1, quickStart: true}.spec(), "\nbackups: {test: weekly}\n"...))
	expect.Contains(f.T, f.mustExit(0, "apply -f homelab.yaml --yes"), "backups.test")
}

func TestProtectionFollowsTheBackupsThatPass(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	_, doctor := f.hlctl(t.Context(), "doctor")
	expect.Contains(t, doctor, "never tested")

	expect.Contains(t, f.mustExit(0, "volumes test worker-1 --yes"), "3 files restored")
	f.mustProtect("1.vma")

	f.addBackup(&homelabv1.VolumeContent{})
	expect.Contains(t, f.mustExit(3, "volumes test worker-1 --yes"), "empty, but had 3 files", "hlctl volumes restore apps/photos --from 1.vma")
	expect.Contains(t, f.mustExit(3, "volumes test worker-1 --yes"), "empty, but had 3 files")
	expect.Contains(t, f.mustExit(0, "status"), "The backup of apps/photos has failed its test")
	f.mustProtect("1.vma")

	f.mustExit(0, "volumes test --accept worker-1 --yes")
	expect.Absent(t, f.mustExit(0, "status"), "failed its test")
	f.mustProtect("2.vma")
}

func TestProtectionByAPersonIsNeverEnded(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.withLock(func() { f.files.archives[0].Protected = true })
	f.mustExit(0, "volumes test worker-1 --yes")

	f.addBackup(&homelabv1.VolumeContent{Files: 4})
	f.mustExit(0, "volumes test worker-1 --yes")
	f.mustProtect("1.vma 2.vma")
}

func TestPredecessorStaysProtectedIfTheNewArchiveCannotBe(t *testing.T) {
	t.Parallel()
	f := newSweptFleetFor(t, sweptCommand{hosts: 1, quickStart: true})
	withTestedAndNewerBackup(f)

	f.withLock(func() { f.files.protectionFails = errors.New("the limit of protected backups is reached") })
	expect.Contains(t, f.mustExit(3, "volumes test worker-1 --yes"), "could not be protected", "the limit")
	f.withLock(func() { f.files.protectionFails = nil })
	f.mustExit(0, "volumes")
	f.mustProtect("1.vma")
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
	expect.Equal(t, "tests after six days", testsAfter(6*day), 1)

	f.c.pauseNow(t, "not now")
	expect.Equal(t, "tests during a pause", testsAfter(4*day), 1)
	expect.Contains(t, f.mustExit(0, "status"), "The test of the backup of worker-1 is overdue")

	f.c.resumeNow(t, "")
	expect.Equal(t, "tests after the pause", testsAfter(0), 2)
	expect.Absent(t, f.mustExit(0, "status"), "overdue")
}

func TestNoTestRunsUnattendedByDefault(t *testing.T) {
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
	f.mustProtect("")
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
	expect.Contains(t, <-tested, "not tested the test was stopped, because files are being restored")
}

func TestUnattendedTestGivesWay(t *testing.T) {
	t.Parallel()
	for reason, begin := range map[string]func(*sweptFleet){
		"a run has begun": func(f *sweptFleet) { must(f.c.Store.RunLock.Acquire(f.T.Context(), "admin@laptop", f.c.Now())) },
		"Proxmox has begun a backup": func(f *sweptFleet) {
			f.withLock(func() { f.files.isBackingUp = true })
			f.c.Fleet.Observer.Observe(f.T.Context(), []fleet.Target{{Name: "pve1"}})
		},
		"changes are paused": func(f *sweptFleet) { f.c.pauseNow(f.T, "not now") },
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
