package filelist

import (
	"bufio"
	"context"
	"hash/maphash"
	"io"
	"maps"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/filename"
)

// What returns is always a topmost missing path, whole and from one backup. So a folder that comes back has the files of one moment.

const maxExamples = 3

// content describes a missing path without the files that have moved.
type content struct {
	isFolder     bool
	files, bytes int64
	// digest is the same for the same versions of all files.
	digest uint64
}

// savedPath is a topmost missing path in one backup.
type savedPath struct {
	content
	path       string
	lastChange int64
	moved      []string
}

func (p savedPath) hasMovedAway() bool { return p.files == 0 && len(p.moved) > 0 }

// missingPath is a topmost missing path, as the newest backup has it.
type missingPath struct {
	content
	// source is nil if the path does not return.
	source *source
}

// source is a backup that can give a path, with the newer ones that can. Paths with the same backups share it.
type source struct {
	backup int32
	newer  *source
}

// backups returns the backups, newest first.
func (s *source) backups() []int32 {
	if s == nil {
		return nil
	}
	return append(s.newer.backups(), s.backup)
}

// visitMissing calls use for each topmost missing path of a backup. find lists what a folder has right after that folder.
func (c *Comparison) visitMissing(ctx context.Context, backup int, s survey, use func(savedPath)) error {
	databases := databaseSet{}
	databases.add(s.markers, false)
	withDatabase := databases.withParents()

	var rest, all savedPath // without and with the files that have moved
	finish := func() {
		if withDatabase[all.path] && !rest.hasMovedAway() { // no file of a database may be left out
			rest = all
		}
		if withDatabase[all.path] && !all.isFolder { // the digest lacks the journal, so no other backup counts as the same
			rest.digest += uint64(backup)
		}
		if rest.path != "" {
			use(rest)
		}
	}

	err := c.saved[backup].visit(ctx, c.below, true, func(r record) {
		if all.path == "" || !isWithin(r.path, all.path) {
			if !c.isTopmostMissing(r.path) {
				return
			}
			finish()
			all = savedPath{path: r.path, isFolder: r.kind == folderType}
			rest = all
		}

		c.addRecord(&all, r)
		if _, hasMoved := slices.BinarySearch(s.arrived, c.hashVersion(r)); hasMoved {
			rest.moved = append(rest.moved, r.path)
		} else {
			c.addRecord(&rest, r)
		}
	})
	finish()
	return err
}

func (c *Comparison) isTopmostMissing(path string) bool {
	if !isWithin(path, c.below) || path == c.below {
		return false
	}
	folder, _ := splitPath(path)
	_, isPresent := c.findPresent(path)
	return !isPresent && c.isPresentFolder(folder)
}

func (c *Comparison) addRecord(p *savedPath, r record) {
	p.lastChange = max(p.lastChange, r.changed)
	if r.kind == folderType {
		p.digest += maphash.String(c.seed, r.path)
		return
	}

	p.digest += maphash.Comparable(c.seed, r)
	p.files++
	p.bytes += r.bytes
}

// addMissing records a path of a backup, after those of the newer backups. A list is made after its backup's snapshot, so it does not
// prove the version of a file that has changed in between.
func (c *Comparison) addMissing(backup int, found savedPath) {
	newest, isKnown := c.missing[found.path]
	began := c.saved[backup].began
	isProven := began.IsZero() || found.lastChange < began.Unix()
	switch {
	case !isKnown && found.hasMovedAway():
		c.missing[found.path] = missingPath{content: found.content}
	case !isKnown:
		c.missing[found.path] = missingPath{found.content, c.addSource(nil, backup)}
	case newest.source != nil && newest.content == found.content && isProven:
		c.missing[found.path] = missingPath{newest.content, c.addSource(newest.source, backup)}
	}
}

func (c *Comparison) addSource(newer *source, backup int) *source {
	s := source{int32(backup), newer}
	if c.sources[s] == nil {
		c.sources[s] = new(s)
	}
	return c.sources[s]
}

func (c *Comparison) isMissingFile(path string) bool {
	missing, ok := c.missing[path]
	return ok && !missing.isFolder
}

// dropJournals keeps the journals of SQLite from returning by themselves. A copy takes those that its backup has beside a missing database.
func (c *Comparison) dropJournals() {
	for path, missing := range c.missing {
		database, isJournal := cutJournalSuffix(path)
		if isJournal && !missing.isFolder && (c.isPresentFile(database) || c.isMissingFile(database)) {
			c.missing[path] = missingPath{content: missing.content}
		}
	}
}

func (c *Comparison) describeMissing() (all []*homelabv1.MissingFiles) {
	bySource := map[*source]*homelabv1.MissingFiles{}
	for _, path := range slices.Sorted(maps.Keys(c.missing)) {
		missing := c.missing[path]
		if missing.source == nil {
			continue
		}

		group := bySource[missing.source]
		if group == nil {
			group = &homelabv1.MissingFiles{Backups: missing.source.backups()}
			bySource[missing.source] = group
			all = append(all, group)
		}
		group.Files += missing.files
		group.Bytes += missing.bytes

		if len(group.Examples) < maxExamples {
			example := filename.Quote(c.relative(path))
			if missing.isFolder {
				example += "/"
			}
			group.Examples = append(group.Examples, example)
		}
	}
	return all
}

// WriteWanted writes what a restore takes from the last of the backups that it reads, which is all that the others cannot give.
// Each path is below the folder, and ends with NUL. It follows "+" if it is copied whole, and "-" if it is left out of such a copy.
func (c *Comparison) WriteWanted(ctx context.Context, read []int32, to io.Writer) error {
	own := read[len(read)-1]
	isOwn := map[*source]bool{}
	for _, s := range c.sources {
		backups := s.backups()
		first := slices.IndexFunc(read, func(backup int32) bool { return slices.Contains(backups, backup) })
		isOwn[s] = first == len(read)-1
	}

	survey, err := c.surveyBackup(ctx, int(own))
	if err != nil {
		return err
	}

	out := bufio.NewWriter(to)
	write := func(sign, path string) { _, _ = out.WriteString(sign + c.relative(path) + "\x00") } // Flush returns the error
	err = c.visitMissing(ctx, int(own), survey, func(found savedPath) {
		if !isOwn[c.missing[found.path].source] {
			return
		}
		write("+", found.path)
		for _, moved := range found.moved {
			write("-", moved)
		}
	})
	if err != nil {
		return err
	}
	return out.Flush()
}
