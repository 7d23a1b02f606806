package controller

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// failReads makes each read of an archive fail until restore is called.
func (f *cliFleet) failReads(err error) (restore func()) {
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetAction() == homelabv1.Action_ACTION_COPY_FILES {
			return err
		}
		return do()
	}))
	return func() { f.around.Store(nil) }
}

var errFlippedBit = errdefs.Errorf(errdefs.ErrDamaged, "the archive is damaged: a wrong checksum")

func TestDamagedArchiveFailsAndThenCountsForNothing(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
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
	f.mustHold("1.vma")

	f.addBackup(&homelabv1.VolumeContent{Files: 4})
	f.mustExit(0, "volumes test worker-1 --yes")
	expect.Absent(t, f.mustExit(0, "status"), "has failed its test")
}

func TestHoldEndsWhenARestoreFindsDamage(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.mustExit(0, "volumes test worker-1 --yes")
	f.mustHold("1.vma")

	f.failReads(errFlippedBit)
	expect.Contains(t, f.mustExit(3, "volumes restore apps/photos --yes"), "damaged")

	f.mustHold("")
}

func TestPauseChangesNoArchive(t *testing.T) {
	t.Parallel()
	f := newFleetWithBackup(t)
	f.mustExit(0, "volumes test worker-1 --yes")

	f.c.pauseNow(t, "not now")
	f.mustHold("")

	f.c.resumeNow(t, "")
	f.mustHold("1.vma")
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
