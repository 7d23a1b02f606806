package filelist

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/sys/durable"
)

const (
	// maxRecordsBytes limits the output of find. That is about five million files.
	maxRecordsBytes = 768 << 20
	// maxListBytes and maxTotalBytes limit one compressed list, and all of them.
	maxListBytes  = 128 << 20
	maxTotalBytes = 1 << 30
	windowBytes   = 1 << 20

	// nameFormat has the VMID, and the start of the list in milliseconds.
	nameFormat = "%d-%d.zst"
)

var (
	errTooLarge = errors.New("the volumes have too many files")
	errNoRoom   = errors.New("the host's root file system is too full")
)

// storedList is a file in the folder of the lists.
type storedList struct {
	path  string
	vmid  int32
	began time.Time
	bytes int64
}

// findList returns the first list that was begun shortly after the start of a backup. lists are sorted oldest first.
func findList(lists []storedList, backup *agentv1.BackupStart) (_ storedList, ok bool) {
	for _, list := range lists {
		delay := list.began.Sub(backup.GetAt().AsTime())
		if list.vmid == backup.GetVmid() && delay >= 0 && delay <= maxDelay {
			return list, true
		}
	}
	return storedList{}, false
}

// readFolder returns the lists, oldest first.
func (l *Lists) readFolder() (all []storedList) {
	files, _ := os.ReadDir(l.Dir) // the first list creates the folder
	for _, file := range files {
		list := storedList{path: filepath.Join(l.Dir, file.Name())}
		var millis int64
		if _, err := fmt.Sscanf(file.Name(), nameFormat, &list.vmid, &millis); err != nil {
			continue
		}
		info, err := file.Info()
		if err != nil {
			continue
		}

		list.began = time.UnixMilli(millis)
		list.bytes = info.Size()
		all = append(all, list)
	}
	slices.SortFunc(all, func(a, b storedList) int { return a.began.Compare(b.began) })
	return all
}

// store compresses records into a new list. It leaves no file if it fails.
func (l *Lists) store(vmid int32, began time.Time, records io.Reader) error {
	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return err
	}

	name := filepath.Join(l.Dir, fmt.Sprintf(nameFormat, vmid, began.UnixMilli()))
	err := durable.WriteFrom(name, ".tmp-*", func(file io.Writer) error {
		compressor, err := zstd.NewWriter(&boundedWriter{file: file, host: l.Host}, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(windowBytes))
		if err != nil {
			return err
		}
		n, err := io.Copy(compressor, io.LimitReader(records, maxRecordsBytes))
		if n == maxRecordsBytes {
			return errTooLarge
		}
		if err != nil {
			return err
		}
		return compressor.Close()
	})
	if err != nil {
		return err
	}
	return l.deleteOldest()
}

// boundedWriter limits the size of a list, and keeps the reserve of the root file system.
type boundedWriter struct {
	file    io.Writer
	host    Host
	written int
}

func (w *boundedWriter) Write(data []byte) (int, error) {
	w.written += len(data)
	if w.written > maxListBytes {
		return 0, errTooLarge
	}

	// Steps are refused above MaxRootPercent, so the lists stop earlier.
	const maxPercent = space.MaxRootPercent - 5
	if used, all, ok := w.host.RootSpace(); !ok || used > all/100*maxPercent {
		return 0, errNoRoom
	}
	return w.file.Write(data)
}

// deleteOldest keeps the newest lists that fit into maxTotalBytes.
func (l *Lists) deleteOldest() (err error) {
	var total int64
	for _, list := range slices.Backward(l.readFolder()) {
		total += list.bytes
		if total > maxTotalBytes {
			err = errors.Join(err, durable.Remove(list.path))
		}
	}
	return err
}

// Prune deletes the lists that belong to none of the existing backups.
func (l *Lists) Prune(req *agentv1.PruneFileListsRequest) (err error) {
	if l.Host.IsBackupRunning() { // no storage lists that archive yet
		return nil
	}

	lists := l.readFolder()
	used := map[string]bool{}
	for _, backup := range req.GetBackups() {
		if list, ok := findList(lists, backup); ok {
			used[list.path] = true
		}
	}

	listed := l.Now().Add(-req.GetAge().AsDuration())
	for _, list := range lists {
		log, statErr := os.Stat(l.logPath(list.vmid))
		backedUpSince := statErr == nil && log.ModTime().After(listed)
		mayExist := backedUpSince || slices.Contains(req.GetUnlistedVmids(), list.vmid)
		if !mayExist && !used[list.path] {
			err = errors.Join(err, durable.Remove(list.path))
		}
	}
	return err
}
