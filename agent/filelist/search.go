package filelist

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/filename"
)

const (
	// maxEntries and maxNameBytes limit the memory for the entries that are shown to a person. A Comparison has no such limit.
	maxEntries   = 50_000
	maxNameBytes = 255
	liveTimeout  = 20 * time.Second
)

// hiddenNames are left alone by a restore.
var hiddenNames = []string{".hl-restore", "lost+found"}

// Search returns what the lists say about a path. If the request names a guest, Search also compares the path and its entries with
// that guest's files.
func (l *Lists) Search(ctx context.Context, req *agentv1.SearchFileListsRequest) (*homelabv1.FileHistory, error) {
	history := &homelabv1.FileHistory{}
	folder := &folderEntries{byName: map[string]*homelabv1.FolderEntry{}}
	lists := l.readFolder()
	for i, saved := range req.GetSaved() {
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		found := searchList(lists, saved, func(name string, r record) {
			if req.GetWant() != nil {
				folder.addSaved(name, r, i)
			}
		})
		history.Backups = append(history.Backups, found)
	}
	if req.GetWant() == nil {
		return history, nil
	}

	ctx, cancel := context.WithTimeout(ctx, liveTimeout)
	defer cancel()
	path := filename.Unquote(req.GetPath())
	records := l.runFind(ctx, req.GetWant(), listFolderScript, path)
	defer records.Close()

	live := searchRecords(records, path, folder.addLive)
	history.Live = live.describe()
	history.Entries = folder.sorted(live.complete)
	history.Truncated = folder.truncated
	return history, nil
}

func unknownFile() *homelabv1.ListedFile {
	return &homelabv1.ListedFile{Exists: homelabv1.Truth_TRUTH_UNKNOWN}
}

func absentFile() *homelabv1.ListedFile {
	return &homelabv1.ListedFile{Exists: homelabv1.Truth_TRUTH_NO}
}

// searchList describes a path in a backup.
func searchList(lists []storedList, saved *agentv1.SavedPath, addEntry func(string, record)) *homelabv1.ListedFile {
	records, err := openList(lists, saved.GetBackup())
	if err != nil {
		return unknownFile()
	}
	defer records.Close()

	found := searchRecords(records, filename.Unquote(saved.GetPath()), addEntry)
	if found.parent.changed >= saved.GetBackup().GetAt().GetSeconds() { // the path may have been deleted between the snapshot and the list
		found.complete = false
	}
	return found.describe()
}

// finding is what some records say about a path.
type finding struct {
	// self is the path, with the size and the last change of all that is below it. parent is the nearest folder above the path.
	self, parent record
	// complete is true if find has listed all of the path, or has proven that it does not exist.
	complete bool
}

func (f finding) describe() *homelabv1.ListedFile {
	switch {
	case f.self.path != "":
		return f.self.describe()
	case f.complete:
		return absentFile()
	}
	return unknownFile()
}

// searchRecords looks for a path, and calls addEntry for each name directly in it. It finds nothing in damaged records.
func searchRecords(records io.Reader, path string, addEntry func(string, record)) (found finding) {
	var sum, lastChange int64
	wanted := []byte(path)
	prefix := path + "/"

	scanner := bufio.NewScanner(io.LimitReader(records, maxRecordsBytes))
	scanner.Split(splitAtNUL)
	for scanner.Scan() {
		text := scanner.Bytes()
		if isOtherFile(text, wanted) {
			continue
		}
		r, err := parseRecord(string(text))
		if err != nil {
			return finding{}
		}

		below, isBelow := strings.CutPrefix(r.path, prefix)
		name, _, isDeeper := strings.Cut(below, "/")
		switch {
		case r.kind == completeType:
			found.complete = found.complete || isWithin(path, r.path)
		case r.path == path:
			found.self = r
		case isWithin(path, r.path):
			found.parent = r
		case isBelow && !slices.Contains(hiddenNames, name):
			lastChange = max(lastChange, r.changed)
			if r.kind != folderType {
				sum += r.bytes
			}
			if !isDeeper {
				addEntry(name, r)
			}
		}
	}
	if scanner.Err() != nil {
		return finding{}
	}

	if found.self.kind == folderType {
		found.self.bytes = sum
		found.self.changed = max(found.self.changed, lastChange)
	}
	return found
}

// isOtherFile reports, without parsing it, whether a record is of a file outside a path.
func isOtherFile(record, path []byte) bool {
	return bytes.HasPrefix(record, []byte("f ")) && !bytes.Contains(record, path)
}

func splitAtNUL(data []byte, _ bool) (advance int, token []byte, err error) {
	if end := bytes.IndexByte(data, 0); end >= 0 {
		return end + 1, data[:end], nil
	}
	return 0, nil, nil
}

// record is what printRecord prints.
type record struct {
	kind                     byte
	bytes, modified, changed int64
	path                     string
}

func parseRecord(text string) (r record, err error) {
	fields := strings.SplitN(text, " ", 5)
	if len(fields) != 5 || len(fields[0]) != 1 {
		return r, errors.New("not a record of find")
	}

	r.kind = fields[0][0]
	r.path = fields[4]
	for i, number := range []*int64{&r.bytes, &r.modified, &r.changed} {
		if *number, err = strconv.ParseInt(fields[i+1], 10, 64); err != nil {
			return r, err
		}
	}
	return r, nil
}

func (r record) describe() *homelabv1.ListedFile {
	return &homelabv1.ListedFile{
		Exists: homelabv1.Truth_TRUTH_YES, Folder: r.kind == folderType, Bytes: r.bytes,
		Modified: &timestamppb.Timestamp{Seconds: r.modified}, Changed: &timestamppb.Timestamp{Seconds: r.changed},
	}
}

// folderEntries collects the names that a folder has or had.
type folderEntries struct {
	byName    map[string]*homelabv1.FolderEntry
	truncated bool
}

// findOrAdd returns nil if the entry does not fit.
func (f *folderEntries) findOrAdd(name string) *homelabv1.FolderEntry {
	if entry := f.byName[name]; entry != nil {
		return entry
	}
	if len(f.byName) == maxEntries || len(name) > maxNameBytes {
		f.truncated = true
		return nil
	}

	entry := &homelabv1.FolderEntry{Name: []byte(name)}
	f.byName[strings.Clone(name)] = entry // name is part of a whole record
	return entry
}

func (f *folderEntries) addSaved(name string, r record, backup int) {
	if entry := f.findOrAdd(name); entry != nil && entry.GetSaved() == nil {
		entry.Saved = r.describe()
		entry.Backup = int32(backup)
	}
}

func (f *folderEntries) addLive(name string, r record) {
	if entry := f.findOrAdd(name); entry != nil {
		entry.Live = r.describe()
	}
}

// sorted returns the entries. Those that the guest has not listed count as deleted only if its listing is complete.
func (f *folderEntries) sorted(complete bool) (entries []*homelabv1.FolderEntry) {
	unlisted := unknownFile()
	if complete {
		unlisted = absentFile()
	}

	for _, name := range slices.Sorted(maps.Keys(f.byName)) {
		entry := f.byName[name]
		if entry.GetLive() == nil {
			entry.Live = unlisted
		}
		entries = append(entries, entry)
	}
	return entries
}
