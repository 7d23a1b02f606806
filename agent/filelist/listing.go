package filelist

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/filename"
)

// Listing has the records of a folder's volume, in a guest or in a backup.
type Listing struct {
	// folder is the absolute path of the folder in the records.
	folder string
	// began is when the backup began. It is zero if the records were made from the backup itself.
	began time.Time
	open  func(context.Context) (io.ReadCloser, error)
}

var (
	errNoList     = errors.New("the backup has no list of files")
	errIncomplete = errors.New("not all files could be listed")
)

// SavedListings returns the lists of some backups. A backup without a list gets a listing that cannot be read.
func (l *Lists) SavedListings(saved []*homelabv1.SavedFolder) (all []Listing) {
	var backups []*agentv1.BackupStart
	for _, s := range saved {
		backups = append(backups, &agentv1.BackupStart{Vmid: s.GetVmid(), At: s.GetAt(), Volid: s.GetVolid()})
	}
	_ = l.Fetch(backups) // without its list, a backup's content is unknown

	lists := l.readFolder()
	for i, s := range saved {
		open := func(context.Context) (io.ReadCloser, error) { return openList(lists, backups[i]) }
		all = append(all, Listing{filename.Unquote(s.GetPath()), s.GetAt().AsTime(), open})
	}
	return all
}

// FileListing returns the records that a file in a guest has, for a folder among them.
func FileListing(run Runner, file, folder string) Listing {
	open := func(ctx context.Context) (io.ReadCloser, error) {
		return run.streamRecords(ctx, `exec cat "$2"`, []string{folder, file}), nil
	}
	return Listing{folder: folder, open: open}
}

// openList returns the records of a backup's list.
func openList(lists []storedList, backup *agentv1.BackupStart) (io.ReadCloser, error) {
	list, ok := findList(lists, backup)
	if !ok {
		return nil, errNoList
	}
	file, err := os.Open(list.path)
	if err != nil {
		return nil, err
	}

	records, err := zstd.NewReader(file, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(windowBytes))
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return listReader{records, file}, nil
}

type listReader struct {
	*zstd.Decoder
	file io.Closer
}

func (r listReader) Close() error {
	r.Decoder.Close()
	return r.file.Close()
}

// visit calls use for each record of the volume, with its path from the top of the volume, which is empty or begins with a slash.
// below is that path for the listing's folder. visit fails unless the records have all of that folder. With onlyFolder, it may skip the
// other files.
func (l Listing) visit(ctx context.Context, below string, onlyFolder bool, use func(record)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	records, err := l.open(ctx)
	if err != nil {
		return err
	}
	defer records.Close()

	top := strings.TrimSuffix(l.folder, below)
	folder := []byte(l.folder)
	complete := false
	scanner := bufio.NewScanner(io.LimitReader(records, maxRecordsBytes))
	scanner.Split(splitAtNUL)
	for scanner.Scan() {
		if onlyFolder && isOtherFile(scanner.Bytes(), folder) {
			continue
		}
		r, err := parseRecord(scanner.Text())
		if err != nil {
			return err
		}

		switch {
		case r.kind == completeType:
			complete = complete || isWithin(l.folder, r.path)
		case isWithin(r.path, top):
			r.path = r.path[len(top):]
			if !isHidden(r.path) {
				use(r)
			}
		}
	}

	if err := errors.Join(scanner.Err(), ctx.Err()); err != nil || complete {
		return err
	}
	return errIncomplete
}

// isHidden reports whether a path from the top of a volume is left alone by a restore.
func isHidden(path string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return slices.Contains(hiddenNames, first)
}

// splitPath returns the folder and the name of a path from the top of a volume.
func splitPath(path string) (folder, name string) {
	i := strings.LastIndexByte(path, '/')
	return path[:max(i, 0)], path[i+1:]
}
