package plan_test

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// setListed sets what the list of the backup of some days ago says about a.jpg.
func (s *restoreStory) setListed(days int, f *homelabv1.ListedFile) {
	if s.request.Listed == nil {
		s.request.Listed = map[assess.SavedPath]*homelabv1.ListedFile{}
	}
	s.request.Listed[assess.SavedPath{Volid: fmt.Sprintf("nas:backup/%d.vma", days), Path: photosFolder + "/a.jpg"}] = f
}

func TestRestoreTakesTheNewestVersionThatABackupHas(t *testing.T) {
	absent := &homelabv1.ListedFile{Exists: homelabv1.Truth_TRUTH_NO}
	version := func(bytes int64, changed time.Time) *homelabv1.ListedFile {
		return &homelabv1.ListedFile{Exists: homelabv1.Truth_TRUTH_YES, Bytes: bytes, Changed: timestamppb.New(changed)}
	}
	old := version(1024, time.Unix(1, 0))
	afterSnapshot := version(1024, newRestoreStory(t).now.Add(-3*day+time.Second))

	for name, c := range map[string]struct {
		newer, older   *homelabv1.ListedFile
		olderIsIndexed bool
		from           string
		want, says     string
	}{
		"no lists":              {nil, nil, true, "", "1.vma", "2 backups may have apps/photos/a.jpg"},
		"in both":               {old, old, false, "", "1.vma", "has the newest version of apps/photos/a.jpg (1 KiB)"},
		"deleted":               {absent, old, false, "", "3.vma", "do not have apps/photos/a.jpg"},
		"deleted, and no list":  {absent, nil, false, "", "3.vma", "do not have apps/photos/a.jpg"},
		"a newer one may exist": {nil, old, true, "", "1.vma", "--from 3.vma"},
		"indexed":               {old, old, true, "", "3.vma", "because it is indexed"},
		"indexed, but outdated": {version(2048, time.Unix(2, 0)), old, true, "", "1.vma", "(2 KiB)"},
		"changed meanwhile":     {afterSnapshot, afterSnapshot, true, "", "1.vma", "has the newest version"},
		"against the list":      {absent, old, true, "1.vma", "1.vma", "list of files does not have"},
		"by its path":           {old, old, false, "/mnt/pve/nas/dump/3.vma", "3.vma", ""},
		"in none":               {absent, absent, false, "", "", "hlctl volumes restore apps/photos/a.jpg --from 1.vma"},
	} {
		s := newRestoreStory(t, "apps/photos/a.jpg")
		s.setListed(1, c.newer)
		s.setListed(3, c.older)
		if c.olderIsIndexed {
			s.request.Indexed = []string{"nas:backup/3.vma"}
		}
		s.request.Archive = c.from
		p := s.planRestore()

		expect.Contains(t, renderProse(p), c.says)
		if c.want == "" {
			expect.Equal(t, name, len(p.GetSteps()), 0)
			continue
		}
		expect.Equal(t, name, p.GetSteps()[0].GetFiles().GetArchive(), "nas:backup/"+c.want)
	}
}

func TestFromTriesABackupOfTheGuestThatNoRecordProves(t *testing.T) {
	s := newRestoreStory(t, "apps/photos/a.jpg")
	s.addNight(900)
	s.request.Archive = "900.vma"

	p := s.planRestore()
	expect.Contains(t, renderProse(p), "is not known to have the volume")
	target := p.GetSteps()[0].GetFiles().GetTargets()[0]
	expect.Equal(t, "source", target.GetSourceSlot()+" /"+target.GetSource(), "scsi0 "+photosFolder)

	s.archive.Uuid = uuidOf(1)
	expect.Contains(t, renderProse(s.planRestore()), "no backup matches --from")
}
