package filelist

import (
	"context"
	"maps"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/filename"
)

// A database deletes files on purpose, and an old file among the present ones can undo its work without an error. This file finds the
// databases in a folder by the names of their files. check_database in restore.sh finds one above a path.

const (
	maxDatabases = 20
	maxBeside    = 10
)

// marker is a set of signs of a database.
type marker uint8

const (
	markServer marker = 1 << iota
	markJournal
	markGitHead
	markGitObjects
	markGitRefs
	markLevelCurrent
	markLevelManifest

	markGit     = markGitHead | markGitObjects | markGitRefs
	markLevelDB = markLevelCurrent | markLevelManifest // RocksDB has the same
)

func (m marker) has(all marker) bool { return m&all == all }

// markerOf returns what a name says about its folder.
func markerOf(name string) marker {
	switch name {
	case "PG_VERSION", "ibdata1", "WiredTiger":
		return markServer
	case "archive_status", "ib_logfile0", "#innodb_redo": // a log, which may have a claim of its own
		return markServer
	case "HEAD":
		return markGitHead
	case "objects":
		return markGitObjects
	case "refs":
		return markGitRefs
	case "CURRENT":
		return markLevelCurrent
	}

	switch {
	case strings.HasPrefix(name, "WiredTigerLog."):
		return markServer
	case strings.HasPrefix(name, "MANIFEST-"):
		return markLevelManifest
	}
	return 0
}

// cutJournalSuffix returns the SQLite database that a path belongs to, if it is named like a journal.
func cutJournalSuffix(path string) (database string, ok bool) {
	for _, suffix := range []string{"-wal", "-shm", "-journal"} {
		if database, ok = strings.CutSuffix(path, suffix); ok {
			break
		}
	}
	return database, ok
}

// markerSet has the markers of one listing, by the path of the possible database.
type markerSet map[string]marker

func (set markerSet) add(r record) {
	folder, name := splitPath(r.path)
	if m := markerOf(name); m != 0 && r.path != "" {
		set[folder] |= m
	}

	isInUse := strings.HasSuffix(name, "-wal") || (strings.HasSuffix(name, "-journal") && r.bytes > 0)
	if isInUse && r.kind != folderType {
		database, _ := cutJournalSuffix(r.path)
		set[database] |= markJournal
	}
}

// database is a folder, or the file of an SQLite database.
type database struct {
	marker
	// isLive is true if the guest has its markers now.
	isLive bool
}

// databaseSet has the databases of several listings, by their paths.
type databaseSet map[string]database

func (set databaseSet) add(markers markerSet, isLive bool) {
	for path, m := range markers {
		if m.has(markServer) || m.has(markJournal) || m.has(markGit) || m.has(markLevelDB) {
			set[path] = database{set[path].marker | m, set[path].isLive || isLive}
		}
	}
}

// withParents returns the paths that are or contain a database.
func (set databaseSet) withParents() map[string]bool {
	paths := map[string]bool{}
	for path := range set {
		for ; path != "" && !paths[path]; path, _ = splitPath(path) {
			paths[path] = true
		}
	}
	return paths
}

// hasPartOf reports whether the guest has some files of a database.
func (c *Comparison) hasPartOf(path string, d database) bool {
	if d.marker != markJournal {
		return c.isPresentFolder(path)
	}
	return c.isPresentFile(path) || (d.isLive && c.isMissingFile(path))
}

// describeDatabases adds the topmost databases that exist, the folders beside them, and the first database of a server in any case.
func (c *Comparison) describeDatabases(ctx context.Context, result *homelabv1.FolderComparison) error {
	existing := databaseSet{}
	hasServer := false
	for _, path := range slices.Sorted(maps.Keys(c.databases)) {
		d := c.databases[path]
		if !isWithin(path, c.below) { // the compared folder is itself named like a marker
			continue
		}

		one := &homelabv1.FoundDatabase{Path: filename.Quote(c.relative(path)), Exists: c.hasPartOf(path, d), OfServer: d.has(markServer)}
		isTopmost := one.GetExists() && !existing.contains(path)
		if isTopmost {
			existing[path] = d
		}
		if (isTopmost && len(existing) <= maxDatabases) || (one.GetOfServer() && !hasServer) {
			result.Databases = append(result.Databases, one)
			hasServer = hasServer || one.GetOfServer()
		}
	}
	if len(existing) == 0 {
		return nil
	}

	withDatabase := existing.withParents()
	withDatabase[""] = true
	return c.live.visit(ctx, c.below, true, func(r record) {
		parent, _ := splitPath(r.path)
		isBeside := isWithin(parent, c.below) && withDatabase[parent] && !withDatabase[r.path] && !existing.contains(parent)
		if r.kind == folderType && isBeside && len(result.BesideDatabases) < maxBeside {
			result.BesideDatabases = append(result.BesideDatabases, filename.Quote(c.relative(r.path)))
		}
	})
}

// contains reports whether a path is a database, or inside one.
func (set databaseSet) contains(path string) bool {
	for {
		if _, ok := set[path]; ok || path == "" {
			return ok
		}
		path, _ = splitPath(path)
	}
}
