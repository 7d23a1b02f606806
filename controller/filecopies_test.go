package controller

import (
	"sync/atomic"
	"testing"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func TestRestoreNeverRunsWithoutItsCopies(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
	withBackup(f)
	var checks atomic.Int32
	f.files.check = func() error {
		if checks.Add(1) == 2 { // in the plan that precedes the copies
			return errdefs.Unknownf("the guest is slow")
		}
		return nil
	}

	_, output := f.hlctl(t.Context(), "volumes", "restore", "apps/photos/a.jpg", "--yes")

	expect.Absent(t, output, "were not copied")
	expect.Contains(t, output, "the guest is slow")
}

func TestFolderThatLacksNothingButHasChangedIsNoSuccess(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
	withBackup(f)
	f.mustRun("volumes restore apps/photos/2026 --yes")

	expect.Contains(t, f.mustExit(1, "volumes restore apps/photos/2026 --yes"), "hlctl volumes restore apps/photos/2026 --from 1.vma")
}

// The claim was wiped, and its backup has no list.
func TestDatabaseThatOnlyTheCopyShowsDoesNotGoBackWithoutItsLog(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
	f.files.hasDatabase = true
	withBackup(f)

	expect.Contains(t, f.mustExit(3, "volumes restore apps/photos --yes"), "files copied", "must not go back without apps/wal")
	f.withLock(func() { expect.Equal(t, "restores", len(f.files.setAside), 0) })
}

func TestViewerGetsNoPlanThatReadsFiles(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
	files := &controllerv1.FilesRequest{Targets: []string{"apps/photos/a.jpg"}}
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_RESTORE_FILES, Files: files}

	_, err := f.c.viewer.Plan(t.Context(), &controllerv1.PlanRequest{Operation: op})
	expect.Equal(t, "error", errdefs.KindOf(err), errdefs.ErrDenied)
}
