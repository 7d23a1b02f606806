package plan_test

import (
	"fmt"
	"path"
	"testing"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/test/expect"
)

// newFolderStory has the archives 1.vma, 3.vma and 5.vma, which a comparison numbers 0, 1 and 2.
func newFolderStory(t *testing.T, targets ...string) *restoreStory {
	s := newRestoreStory(t, targets...)
	s.addNight(5)
	s.request.Folders = map[string]assess.ComparedFolder{}
	return s
}

// compare says that a target is a folder, that each of its backups has a list, and what the folder lacks.
func (s *restoreStory) compare(name string, missing ...*homelabv1.MissingFiles) assess.ComparedFolder {
	s.updateRecords()
	st := assess.Of(s.want, s.seen, s.now)
	t, _ := st.FindFileTarget(name)

	folder := assess.ComparedFolder{FolderComparison: &homelabv1.FolderComparison{IsFolder: true, Missing: missing}, Archives: st.ArchivesForMissingFiles(t)}
	for range folder.Archives {
		folder.Backups = append(folder.Backups, &homelabv1.ComparedBackup{Listed: true})
	}
	s.request.Folders[t.Name] = folder
	return folder
}

func missingIn(bytes int64, backups ...int32) *homelabv1.MissingFiles {
	return &homelabv1.MissingFiles{Backups: backups, Files: 1, Bytes: bytes, Examples: []string{fmt.Sprint(bytes, ".jpg")}}
}

func archivesRead(p *homelabv1.Plan) (names []string) {
	for _, s := range p.GetSteps() {
		if s.GetAction() == copyFiles {
			names = append(names, path.Base(s.GetFiles().GetArchive()))
		}
	}
	return names
}

func TestOnlyAFolderWithoutFromGetsItsMissingFiles(t *testing.T) {
	const adds, goesBack = "no existing file there changes", "goes back in time, to"
	for _, c := range []struct {
		target, from string
		steps        int
		says, other  string
	}{
		{"apps/photos/2026", "", 2, adds, "hlctl volumes restore apps/photos/2026 --from 1.vma\n"},
		{"apps/photos/", "", 2, adds, "hlctl volumes restore apps/photos/ --from 1.vma\n"},
		{"worker:/data", "", 2, adds, "hlctl volumes restore worker:/data --from 1.vma\n"},
		{"apps/photos", "", 3, goesBack, "hlctl volumes restore apps/photos/\n"},
		{"apps/photos/", "1.vma", 3, goesBack, "hlctl volumes restore apps/photos/\n"},
		{"apps/photos/2026", "1.vma", 2, "newer than that, and set aside: 7 files", "hlctl volumes restore apps/photos/2026/\n"},
	} {
		s := newFolderStory(t, c.target)
		s.request.Archive = c.from
		s.compare(c.target, missingIn(1, 1)).Backups[0].NewerFiles = 7
		p := s.planRestore()

		expect.Equal(t, "steps for "+c.target, len(p.GetSteps()), c.steps)
		expect.Equal(t, c.target+" is only added to", p.GetSteps()[1].GetFiles().GetTargets()[0].GetAddition() != nil, c.says == adds)
		expect.Contains(t, renderProse(p), c.says, c.other)
	}
}

func TestFolderReadsAtMostOneArchiveWithoutAnIndex(t *testing.T) {
	type missing = []*homelabv1.MissingFiles
	for name, c := range map[string]struct {
		missing missing
		indexed string
		isPBS   bool
		want    []string
		says    string
	}{
		"the newest that has them": {missing: missing{missingIn(1, 1, 2)}, want: []string{"3.vma"}, says: "to read the archive once"},
		"the same in an indexed":   {missing: missing{missingIn(1, 0, 1, 2)}, indexed: "5.vma", want: []string{"5.vma"}, says: "this takes about 1 s for the files"},
		"the most bytes":           {missing: missing{missingIn(1, 0), missingIn(9, 2)}, want: []string{"5.vma"}, says: "will still lack 1 file (1 B"},
		"the most bytes together":  {missing: missing{missingIn(5, 0, 1), missingIn(6, 1), missingIn(9, 2)}, want: []string{"3.vma"}, says: "2 files (11 B"},
		"not what an indexed has":  {missing: missing{missingIn(9, 0, 2), missingIn(1, 1)}, indexed: "5.vma", want: []string{"5.vma", "3.vma"}},
		"all on a Backup Server":   {missing: missing{missingIn(1, 0), missingIn(9, 1, 2)}, isPBS: true, want: []string{"1.vma", "3.vma"}},
	} {
		s := newFolderStory(t, "apps/photos/")
		s.compare("apps/photos/", c.missing...)
		s.request.Indexed = []string{"nas:backup/" + c.indexed}
		for _, storage := range s.host.Storages {
			if storage.GetName() == "nas" && c.isPBS {
				storage.Type = "pbs"
			}
		}
		p := s.planRestore()

		expect.DeepEqual(t, name+"\n"+render(p), archivesRead(p), c.want)
		expect.Contains(t, renderProse(p), c.says)
	}
}

func TestAllTargetsOfACommandShareOneArchiveWithoutAnIndex(t *testing.T) {
	s := newFolderStory(t, "apps/photos/2026", "worker:/data")
	s.compare("apps/photos/2026", missingIn(1, 0))
	s.compare("worker:/data", missingIn(9, 1))
	expect.DeepEqual(t, "two folders", archivesRead(s.planRestore()), []string{"3.vma"})

	delete(s.request.Folders, "apps/photos/2026")
	expect.DeepEqual(t, "a file and a folder", archivesRead(s.planRestore()), []string{"1.vma"})
}

func TestFolderUsesTheArchivesOfThirtyDaysOrElseTheNewest(t *testing.T) {
	s := newFolderStory(t, "worker:/data")
	s.addNight(31)
	expect.Equal(t, "archives", len(s.compare("worker:/data").Archives), 3)

	s.list.Archives = nil
	s.addNight(31)
	s.addNight(32)
	expect.Equal(t, "archives after the backups have stopped", len(s.compare("worker:/data").Archives), 1)
}

func TestFolderWithoutListsIsSearchedInTheNewestArchive(t *testing.T) {
	s := newFolderStory(t, "apps/photos/")
	for _, backup := range s.compare("apps/photos/").Backups {
		backup.Listed = false
	}
	p := s.planRestore()

	expect.DeepEqual(t, "archives", archivesRead(p), []string{"1.vma"})
	expect.Contains(t, renderProse(p), "whatever apps/photos/ lacks", "has no list of files", "--from 3.vma")
}

func TestEarlierArchiveWithoutAListIsSearchedOnlyIfTheListsShowNothingMissing(t *testing.T) {
	s := newFolderStory(t, "apps/photos/")
	folder := s.compare("apps/photos/", missingIn(1, 2))
	folder.Backups[0].ChangedFiles = 2
	folder.Backups[1].Listed = false
	expect.DeepEqual(t, "archives", archivesRead(s.planRestore()), []string{"5.vma"})

	folder.Missing = nil
	p := s.planRestore()
	expect.DeepEqual(t, "archives", archivesRead(p), []string{"3.vma"})
	target := p.GetSteps()[0].GetFiles().GetTargets()[0]
	expect.Equal(t, "the archive to go back to", target.GetArchive(), "nas:backup/1.vma")
	expect.Equal(t, "files that differ from it", target.GetAddition().GetNewest().GetChangedFiles(), 2)
}

func TestFolderGetsNoStepIfAddingIsUselessOrUnsafe(t *testing.T) {
	for says, c := range map[string]struct {
		kind   homelabv1.NoteKind
		change func(*assess.ComparedFolder)
	}{
		"lacks no file": {homelabv1.NoteKind_NOTE_KIND_INFO, func(f *assess.ComparedFolder) { f.Missing = nil }},
		"changed since the last backup: 2 files": {homelabv1.NoteKind_NOTE_KIND_REFUSED, func(f *assess.ComparedFolder) {
			f.Missing = nil
			f.Backups[0].ChangedFiles = 2
		}},
		"hlctl volumes restore apps/photos/2026 apps/photos/2027": {homelabv1.NoteKind_NOTE_KIND_REFUSED, func(f *assess.ComparedFolder) {
			f.Databases = []*homelabv1.FoundDatabase{{Path: "index.db", Exists: true}}
			f.BesideDatabases = []string{"2026", "2027"}
		}},
		"it is unknown what apps/photos/ has now": {homelabv1.NoteKind_NOTE_KIND_SKIPPED, func(f *assess.ComparedFolder) {
			*f = assess.ComparedFolder{Failure: "timeout"}
		}},
	} {
		s := newFolderStory(t, "apps/photos/")
		folder := s.compare("apps/photos/", missingIn(1, 0))
		c.change(&folder)
		s.request.Folders["apps/photos/"] = folder
		p := s.planRestore()

		expect.Equal(t, "steps despite: "+says, len(p.GetSteps()), 0)
		expect.Equal(t, "the kind of: "+says, p.GetNotes()[0].GetKind(), c.kind)
		expect.Contains(t, renderProse(p), says)
	}
}

func TestUndoOfAnAdditionReplacesNoPod(t *testing.T) {
	s := newRestoreStory(t, "apps/photos")
	s.request.Undo = true
	s.worker.SetAside = []*homelabv1.SetAsideFiles{{Entry: "/.hl-restore/old-1-added", Target: photosFolder}}
	p := s.planRestore()

	expect.DeepEqual(t, "actions", actionsOf(p), []homelabv1.Action{swapFiles})
	expect.Equal(t, "it undoes an addition", p.GetSteps()[0].GetFiles().GetTargets()[0].GetAddition() != nil, true)
}

func TestSystemDiskFromBeforeARecreationNeedsItsArchiveNamed(t *testing.T) {
	s := newRestoreStory(t, "worker:/opt/stack/compose.yaml")
	expect.DeepEqual(t, "archives of the present disk", archivesRead(s.planRestore()), []string{"1.vma"})
	for _, a := range s.list.Archives {
		a.Mark = mark.Make(s.key, s.want.Fleet, "worker", a.GetVmid(), a.GetUuid(), 0)
	}

	const fix = "hlctl volumes restore worker:/opt/stack/compose.yaml --from 1.vma"
	expect.Contains(t, renderProse(s.planRestore()), "was recreated after the backup", fix)
	s.request.Before = s.now
	expect.Contains(t, renderProse(s.planRestore()), fix)
	s.request.Archive = "1.vma"
	expect.DeepEqual(t, "archives", archivesRead(s.planRestore()), []string{"1.vma"})
}
