package filelist

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"io"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/filename"
)

// listLiveScript lists the volume $2 if $1 is a folder. For anything else at $1, the other files do not matter.
const listLiveScript = `[ -d "$1" ] && [ ! -L "$1" ] || exit 0; exec find "$2" -xdev -ignore_readdir_race ` + printRecord

// Folder is a folder in a guest. A file that is now elsewhere in its volume has moved, and is not missing.
type Folder struct {
	// Volume is an absolute path. Below is empty, or begins with a slash.
	Volume, Below string
}

// FolderOf returns the folder of a restore's target. On a system disk, only the target itself is searched for moved files.
func FolderOf(t *homelabv1.RestoreTarget) Folder {
	below := strings.TrimSuffix("/"+filename.Unquote(t.GetPath()), "/")
	if t.GetVolume() == "/" {
		return Folder{Volume: below}
	}
	return Folder{t.GetVolume(), below}
}

// Comparison compares a folder with its backups. It reads one list at a time, and has only two hashes for each present file, so the
// number of entries in a folder is not limited.
type Comparison struct {
	below   string
	live    Listing
	saved   []Listing // newest first
	backups []*homelabv1.ComparedBackup

	seed      maphash.Seed
	present   []presentFile // sorted by path
	databases databaseSet
	missing   map[string]missingPath
	sources   map[source]*source
}

// presentFile is a file or folder in the guest.
type presentFile struct {
	path uint64
	// version stands for a file's name, type, size and time. It is folderVersion for a folder.
	version uint64
}

const folderVersion = 0

// Compare lists a folder in a guest, and compares it with backups, of which the newest is first.
func Compare(ctx context.Context, run Runner, folder Folder, saved []Listing, findsMissing bool) (*Comparison, error) {
	full := folder.Volume + folder.Below
	open := func(ctx context.Context) (io.ReadCloser, error) {
		return run.streamRecords(ctx, listLiveScript, []string{full, folder.Volume}), nil
	}
	c := &Comparison{
		below: folder.Below, live: Listing{folder: full, open: open}, saved: saved,
		seed: maphash.MakeSeed(), databases: databaseSet{}, missing: map[string]missingPath{}, sources: map[source]*source{},
	}
	if err := c.readLive(ctx); err != nil {
		return nil, fmt.Errorf("list %s: %w", filename.Quote(full), err)
	}

	for i, backup := range c.backups {
		survey, err := c.surveyBackup(ctx, i)
		if err != nil { // without a list, the backup's content is unknown
			continue
		}
		backup.Listed = true
		backup.ChangedFiles = survey.changed
		c.databases.add(survey.markers, false)

		if findsMissing && survey.hasMissing {
			if err := c.visitMissing(ctx, i, survey, func(found savedPath) { c.addMissing(i, found) }); err != nil {
				return nil, err
			}
		}
	}
	c.dropJournals()
	return c, ctx.Err()
}

func (c *Comparison) readLive(ctx context.Context) error {
	for range c.saved {
		c.backups = append(c.backups, &homelabv1.ComparedBackup{})
	}

	markers := markerSet{}
	err := c.live.visit(ctx, c.below, false, func(r record) {
		c.present = append(c.present, presentFile{maphash.String(c.seed, r.path), c.hashVersion(r)})
		if !isWithin(r.path, c.below) {
			return
		}

		markers.add(r)
		for i, saved := range c.saved {
			if r.kind != folderType && r.changed > saved.began.Unix() {
				c.backups[i].NewerFiles++
			}
		}
	})

	slices.SortFunc(c.present, func(a, b presentFile) int { return cmp.Compare(a.path, b.path) })
	c.databases.add(markers, true)
	return err
}

func (c *Comparison) hashVersion(r record) uint64 {
	if r.kind == folderType {
		return folderVersion
	}
	_, name := splitPath(r.path)
	r.path = name
	r.changed = 0 // a move changes that time
	return maphash.Comparable(c.seed, r) | 1
}

// findPresent returns the index of a path among the present files.
func (c *Comparison) findPresent(path string) (_ int, ok bool) {
	return slices.BinarySearchFunc(c.present, maphash.String(c.seed, path), func(f presentFile, hash uint64) int { return cmp.Compare(f.path, hash) })
}

func (c *Comparison) isPresentFolder(path string) bool {
	i, ok := c.findPresent(path)
	return ok && c.present[i].version == folderVersion
}

func (c *Comparison) isPresentFile(path string) bool {
	i, ok := c.findPresent(path)
	return ok && c.present[i].version != folderVersion
}

// survey is the result of a first reading of a backup's list.
type survey struct {
	changed    int64
	hasMissing bool
	markers    markerSet
	// arrived has the sorted versions of the present files at paths that the backup lacks.
	arrived []uint64
}

func (c *Comparison) surveyBackup(ctx context.Context, backup int) (survey, error) {
	s := survey{markers: markerSet{}}
	isSaved := make([]bool, len(c.present))
	err := c.saved[backup].visit(ctx, c.below, len(c.present) == 0, func(r record) {
		i, isPresent := c.findPresent(r.path)
		if isPresent {
			isSaved[i] = true
		}
		if !isWithin(r.path, c.below) {
			return
		}

		s.markers.add(r)
		if !isPresent {
			s.hasMissing = true
		} else if c.present[i].version != c.hashVersion(r) {
			s.changed++
		}
	})

	for i, f := range c.present {
		if s.hasMissing && !isSaved[i] && f.version != folderVersion {
			s.arrived = append(s.arrived, f.version)
		}
	}
	slices.Sort(s.arrived)
	return s, err
}

// Describe returns the result. If the folder has a database, it lists the guest's files again.
func (c *Comparison) Describe(ctx context.Context) (*homelabv1.FolderComparison, error) {
	result := &homelabv1.FolderComparison{IsFolder: c.isPresentFolder(c.below), Backups: c.backups, Missing: c.describeMissing()}
	return result, c.describeDatabases(ctx, result)
}

// relative returns a path from the compared folder.
func (c *Comparison) relative(path string) string {
	return strings.TrimPrefix(path[len(c.below):], "/")
}
