package filelist

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/stall"
)

const (
	// countWait is how long a caller waits for the totals. The counting then goes on for its next call.
	countWait = 10 * time.Second
	// maxCountedVolumes limits the answer, because the names come from a guest.
	maxCountedVolumes = 1000

	fileType     = 'f'
	setAsidePart = "/.hl-restore/"
)

// count is the reading of the lists for one request.
type count struct {
	done   chan struct{}
	totals []*agentv1.BackupTotals
}

// Count returns the totals of folders in the lists of one VM's backups.
func (l *Lists) Count(ctx context.Context, req *agentv1.CountFilesRequest) *agentv1.CountFilesResponse {
	pending := &agentv1.CountFilesResponse{Pending: true}
	if slices.ContainsFunc(req.GetBackups(), func(b *agentv1.BackupStart) bool { return l.isListing(b.GetVmid()) }) {
		return pending
	}

	key := req.String()
	value, hasBegun := l.counts.LoadOrStore(key, &count{done: make(chan struct{})})
	c, _ := value.(*count)
	if !hasBegun {
		go func() {
			defer close(c.done)
			c.totals = l.countLists(req)
		}()
	}

	ctx, cancel := context.WithTimeout(ctx, countWait)
	defer cancel()
	select {
	case <-ctx.Done():
		return pending
	case <-c.done:
		l.counts.Delete(key)
		return &agentv1.CountFilesResponse{Backups: c.totals, Pending: c.totals == nil}
	}
}

// countLists returns nil while the storage hangs. A list that cannot be read for another reason has no totals.
func (l *Lists) countLists(req *agentv1.CountFilesRequest) (all []*agentv1.BackupTotals) {
	if err := l.Fetch(req.GetBackups()); errors.Is(err, stall.ErrHangs) {
		return nil
	}

	lists := l.readFolder()
	for _, backup := range req.GetBackups() {
		totals := &agentv1.BackupTotals{}
		if _, ok := findOwnList(lists, backup, req.GetBackups()); ok {
			var err error
			if totals, err = countList(lists, backup, req.GetFolders()); err != nil {
				l.Log.Warn("files of a backup not counted", "archive", backup.GetVolid(), "error", err)
			}
		}
		all = append(all, totals)
	}
	return all
}

func countList(lists []storedList, backup *agentv1.BackupStart, folders []string) (*agentv1.BackupTotals, error) {
	records, err := openList(lists, backup)
	if err != nil {
		return &agentv1.BackupTotals{}, err
	}
	defer records.Close()

	return countRecords(records, folders)
}

// countRecords returns the totals of some folders, of each listed disk and of each volume of k3s. It omits a folder that was not listed in full.
func countRecords(records io.Reader, folders []string) (*agentv1.BackupTotals, error) {
	totals := &agentv1.BackupTotals{Folders: map[string]*homelabv1.FileTotals{}, SetAside: &homelabv1.FileTotals{}}
	for _, folder := range folders {
		totals.Folders[folder] = &homelabv1.FileTotals{}
	}

	var complete []string
	top := ""
	scanner := bufio.NewScanner(io.LimitReader(records, maxRecordsBytes))
	scanner.Split(splitAtNUL)
	for scanner.Scan() {
		r, err := parseRecord(scanner.Text())
		switch {
		case err != nil:
			return &agentv1.BackupTotals{}, fmt.Errorf("the list is damaged: %w", err)
		case r.kind == completeType && len(complete) < maxCountedVolumes:
			complete = append(complete, r.path)
		case r.kind == folderType && (top == "" || !isWithin(r.path, top)): // find begins with the next of its folders
			top = r.path
			addFolder(totals, top)
		case r.kind == fileType:
			addFile(totals, r)
		}
	}
	if err := scanner.Err(); err != nil {
		return &agentv1.BackupTotals{}, err
	}

	maps.DeleteFunc(totals.GetFolders(), func(folder string, _ *homelabv1.FileTotals) bool {
		return !slices.ContainsFunc(complete, func(listed string) bool { return isWithin(folder, listed) })
	})
	return totals, nil
}

func addFolder(totals *agentv1.BackupTotals, folder string) {
	if totals.GetFolders()[folder] == nil && len(totals.GetFolders()) < maxCountedVolumes && utf8.ValidString(folder) {
		totals.Folders[strings.Clone(folder)] = &homelabv1.FileTotals{}
	}
}

// addFile adds a file to each counted folder above it.
func addFile(totals *agentv1.BackupTotals, r record) {
	add := func(t *homelabv1.FileTotals) {
		t.Files++
		t.Bytes += r.bytes
	}
	if strings.Contains(r.path, setAsidePart) {
		add(totals.GetSetAside())
		return
	}

	for folder := r.path; folder != ""; {
		parent := folder[:max(strings.LastIndexByte(folder, '/'), 0)]
		if parent == k3s.StorageDir && folder != r.path {
			addFolder(totals, folder)
		}
		if t := totals.GetFolders()[folder]; t != nil {
			add(t)
		}
		folder = parent
	}
}
