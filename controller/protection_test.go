package controller

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// failReads makes each read of an archive fail until restore is called.
func (f *sweptFleet) failReads(err error) (restore func()) {
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetAction() == homelabv1.Action_ACTION_COPY_FILES {
			return err
		}
		return do()
	}))
	return func() { f.around.Store(nil) }
}

func (f *sweptFleet) mustRecordProtection(want string) {
	f.T.Helper()
	ours := must(f.c.Store.Volumes.Protected(f.T.Context()))
	expect.Equal(f.T, "records of protection", strings.Join(slices.Sorted(maps.Keys(ours)), " "), want)
}

var errFlippedBit = errdefs.Errorf(errdefs.ErrDamaged, "the archive is damaged: a wrong checksum")

func TestDamagedArchiveFailsAndThenCountsForNothing(t *testing.T) {
	t.Parallel()
	f := newSweptFleetFor(t, sweptCommand{hosts: 1, quickStart: true})
	withTestedAndNewerBackup(f)

	f.failReads(errdefs.Errorf(errdefs.ErrUnavailable, "the NAS does not respond"))
	expect.Contains(t, f.mustExit(3, "volumes test worker-1 --yes"), "not tested")
	expect.Contains(t, f.mustExit(0, "volumes ls apps/photos"), "2.vma")

	restore := f.failReads(errFlippedBit)
	expect.Contains(t, f.mustExit(3, "volumes test worker-1 --yes"), "failed the archive is damaged", "hlctl backup create worker-1")
	restore()
	expect.Contains(t, f.mustExit(0, "status"), "has failed its test")
	expect.Absent(t, f.mustExit(0, "volumes ls apps/photos"), "2.vma")
	expect.Contains(t, f.mustExit(2, "volumes restore apps/photos --dry-run"), "(1 h ago)")
	f.mustProtect("1.vma")

	f.addBackup(&homelabv1.VolumeContent{Files: 4})
	f.mustExit(0, "volumes test worker-1 --yes")
	expect.Absent(t, f.mustExit(0, "status"), "has failed its test")
}

func TestProtectionEndsWhenARestoreFindsDamage(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.mustExit(0, "volumes test worker-1 --yes")

	f.failReads(errFlippedBit)
	expect.Contains(t, f.mustExit(3, "volumes restore apps/photos --yes"), "damaged")

	f.mustProtect("")
	f.mustRecordProtection("")
}

func TestProtectionEndsWithItsArchiveButNotWithAnEmptyStorage(t *testing.T) {
	t.Parallel()
	f := newSweptFleetFor(t, sweptCommand{hosts: 1, quickStart: true})
	withTestedAndNewerBackup(f)
	all := f.files.archives

	f.withLock(func() { f.files.archives = nil })
	f.mustRun("volumes")
	f.mustRecordProtection("local:backup/1.vma")

	f.withLock(func() { f.files.archives = all[1:] })
	f.mustRun("volumes")
	f.mustRecordProtection("")
}

// protectWithoutReason leaves the protection of the first archive as a host has begun it.
func (f *sweptFleet) protectWithoutReason(host string) {
	f.withLock(func() { f.files.archives[0].Protected = true })
	expect.NoError(f.T, "PutProtected", f.c.Store.Volumes.PutProtected(f.T.Context(), records.ProtectedArchive{Host: host, Volid: "local:backup/1.vma"}))
}

func TestProtectionOfARemovedHostEndsThroughAnother(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.protectWithoutReason("removed")

	f.mustRun("volumes")

	f.mustProtect("")
}

func TestPauseReleasesNothing(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.c.pauseNow(t, "not now")
	f.protectWithoutReason("pve1")

	f.mustRun("volumes")
	f.mustProtect("1.vma")

	f.c.resumeNow(t, "")
	f.mustRun("volumes")
	f.mustProtect("")
}

func TestRestoredArchiveStaysProtectedUntilItsVMHasANewBackup(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	archive := f.files.archives[0]
	change := func(p *records.ProtectedArchive) { p.RestoredUUID = archive.GetUuid() }
	expect.NoError(t, "ProtectArchive", f.c.Fleet.ProtectArchive(t.Context(), "pve1", archive.GetVolid(), change))
	f.addBackup(nil)

	f.mustRun("volumes") // the restore has not ended
	f.mustProtect("1.vma")

	f.clock.advance(time.Minute)
	expect.NoError(t, "ChangeProtection", f.c.Fleet.ChangeProtection(t.Context(), archive.GetVolid(),
		func(p *records.ProtectedArchive) { p.Restored = f.c.Now() }))
	f.mustRun("volumes")
	f.mustProtect("1.vma")

	f.addBackup(nil)
	f.mustRun("volumes")
	f.mustProtect("")
}

func TestFailureAdvisesNoArchiveThatIsGone(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.mustExit(0, "volumes test worker-1 --yes")
	f.addBackup(&homelabv1.VolumeContent{})
	f.mustExit(3, "volumes test worker-1 --yes")
	expect.Contains(t, f.mustExit(0, "status"), "--from 1.vma")

	f.withLock(func() { f.files.archives = f.files.archives[1:] })
	f.mustRun("volumes")

	status := f.mustExit(0, "status")
	expect.Contains(t, status, "has failed its test")
	expect.Absent(t, status, "1.vma")
}
