package vm

import (
	"context"
	"errors"
	"testing"

	"github.com/homeiac/homelab/agent/driver"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/test/expect"
)

// fakeStorage is a driver with one storage of archives.
type fakeStorage struct {
	driver.Full
	archives []*homelabv1.Archive
	deleted  []string
	changed  []string
	failure  string
}

func (f *fakeStorage) ListArchives(context.Context, *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error) {
	return &driverv1.ListArchivesResponse{Archives: f.archives, Failure: f.failure}, nil
}

func (f *fakeStorage) DeleteArchive(_ context.Context, req *driverv1.DeleteArchiveRequest, _ driver.Report) error {
	f.deleted = append(f.deleted, req.GetArchive())
	return nil
}

func TestArchiveIsDeletedOnlyAsItWasJudged(t *testing.T) {
	const notes = "web homelab-job-0123456789"
	pruning := &homelabv1.ArchivePruning{
		Keeps:   []*homelabv1.JudgedArchive{{Volid: "new", Mark: "m", Notes: notes}},
		Deletes: []*homelabv1.JudgedArchive{{Volid: "old", Mark: "m", Notes: notes}},
	}
	for name, c := range map[string]struct {
		change  func(*fakeStorage)
		deleted []string
		refused bool
	}{
		"nothing has changed":  {change: func(*fakeStorage) {}, deleted: []string{"old"}},
		"it is gone already":   {change: func(f *fakeStorage) { f.archives = f.archives[:1] }},
		"it is protected":      {change: func(f *fakeStorage) { f.archives[1].Protected = true }},
		"its notes are new":    {change: func(f *fakeStorage) { f.archives[1].Notes += " keep" }, refused: true},
		"it has got a hold":    {change: func(f *fakeStorage) { f.archives[1].Words = []string{backupjob.Passed} }, refused: true},
		"it was replaced":      {change: func(f *fakeStorage) { f.archives[1].Mark = "other" }, refused: true},
		"the listing fails":    {change: func(f *fakeStorage) { f.failure = "timeout" }, refused: true},
		"the kept one is gone": {change: func(f *fakeStorage) { f.archives = f.archives[1:] }, refused: true},
	} {
		storage := &fakeStorage{archives: []*homelabv1.Archive{{Volid: "new", Mark: "m", Notes: notes}, {Volid: "old", Mark: "m", Notes: notes}}}
		c.change(storage)

		_, err := (&site{driver: storage}).carryOutPruning(t.Context(), pruning, func(*homelabv1.Event) {})
		expect.Equal(t, name+": refused", errors.Is(err, errdefs.ErrRefused), c.refused)
		expect.DeepEqual(t, name+": deleted", storage.deleted, c.deleted)
	}
}

func TestCancelledPruningDeletesNoMoreArchives(t *testing.T) {
	const notes = "web homelab-job-0123456789"
	pruning := &homelabv1.ArchivePruning{Deletes: []*homelabv1.JudgedArchive{{Volid: "old", Mark: "m", Notes: notes}}}
	storage := &fakeStorage{archives: []*homelabv1.Archive{{Volid: "old", Mark: "m", Notes: notes}}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	_, err := (&site{driver: storage}).carryOutPruning(ctx, pruning, func(*homelabv1.Event) {})
	expect.Equal(t, "cancelled", errors.Is(err, context.Canceled), true)
	expect.Equal(t, "deleted archives", len(storage.deleted), 0)
}

func (f *fakeStorage) ChangeArchive(_ context.Context, req *driverv1.ChangeArchiveRequest) error {
	f.changed = append(f.changed, req.GetChange().GetArchive().GetVolid())
	return errors.New("no space left on device")
}

func TestFullStorageKeepsItsOldHoldAndIsStillPruned(t *testing.T) {
	const notes = "web homelab-job-0123456789"
	passed := []string{backupjob.Passed}
	storage := &fakeStorage{archives: []*homelabv1.Archive{{Volid: "new"}, {Volid: "held", Words: passed}, {Volid: "old", Mark: "m", Notes: notes}}}
	pruning := &homelabv1.ArchivePruning{
		Changes: []*homelabv1.ArchiveChange{
			{Archive: &homelabv1.JudgedArchive{Volid: "new"}, Words: passed},
			{Archive: &homelabv1.JudgedArchive{Volid: "held", Words: passed}},
		},
		Deletes: []*homelabv1.JudgedArchive{{Volid: "old", Mark: "m", Notes: notes}},
	}

	_, err := (&site{driver: storage}).carryOutPruning(t.Context(), pruning, func(*homelabv1.Event) {})

	expect.ErrorText(t, "the pruning", err, "no space left")
	expect.DeepEqual(t, "changed", storage.changed, []string{"new"})
	expect.DeepEqual(t, "deleted", storage.deleted, []string{"old"})
}

func TestArchiveOfOthersIsNeverDeleted(t *testing.T) {
	for _, a := range []*homelabv1.Archive{{Volid: "old", Mark: "m", Notes: "mine"}, {Volid: "old", Notes: "web homelab-job-0123456789"}} {
		storage := &fakeStorage{archives: []*homelabv1.Archive{a}}
		pruning := &homelabv1.ArchivePruning{Deletes: []*homelabv1.JudgedArchive{{Volid: "old", Mark: a.GetMark(), Notes: a.GetNotes()}}}

		_, err := (&site{driver: storage}).carryOutPruning(t.Context(), pruning, func(*homelabv1.Event) {})
		expect.ErrorText(t, "the pruning", err, "has not made")
		expect.None(t, "deleted", storage.deleted)
	}
}

func TestNotesOfAnArchiveThatIsGoneAreNotWritten(t *testing.T) {
	storage := &fakeStorage{}
	pruning := &homelabv1.ArchivePruning{Changes: []*homelabv1.ArchiveChange{{Archive: &homelabv1.JudgedArchive{Volid: "gone"}}}}

	_, err := (&site{driver: storage}).carryOutPruning(t.Context(), pruning, func(*homelabv1.Event) {})
	expect.NoError(t, "the pruning", err)
	expect.None(t, "changed", storage.changed)
}

func TestHostThatShutsDownPrunesNothing(t *testing.T) {
	s := newScene(t, "web")
	s.shutDownHost()

	_, err := s.keeper.pruneArchives(t.Context(), s.req, func(*homelabv1.Event) {})
	expect.ErrorText(t, "the pruning", err, "shutting down")
}
