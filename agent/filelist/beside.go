package filelist

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// The home of a list is the file ARCHIVE.files, which outlives the host. Proxmox neither lists nor deletes that file. The host's folder is
// a cache, except for a Proxmox Backup Server, which takes no further file for a finished backup.
const besideSuffix = ".files"

// Publish copies the host's lists beside their archives, and deletes the lists there whose archive is gone. It touches only the
// storages that have just been listed.
func (l *Lists) Publish(req *agentv1.PruneFileListsRequest) (err error) {
	lists := l.readFolder()
	folders := map[string]bool{}
	for _, backup := range req.GetBackups() {
		archive := l.Locate(backup.GetVolid())
		if archive == "" || !slices.Contains(req.GetListedStorages(), parse.Storage(backup.GetVolid())) {
			continue
		}

		folders[filepath.Dir(archive)] = true
		if list, ok := findOwnList(lists, backup, req.GetBackups()); ok {
			err = errors.Join(err, onStorage(filepath.Dir(archive), func() error { return copyBeside(list.path, archive) }))
		}
	}

	for folder := range folders {
		err = errors.Join(err, onStorage(folder, func() error { return deleteOrphans(folder) }))
	}
	return err
}

// findOwnList is findList, except for a list that a later one of the backups has begun.
func findOwnList(lists []storedList, backup *agentv1.BackupStart, all []*agentv1.BackupStart) (_ storedList, ok bool) {
	list, ok := findList(lists, backup)
	return list, ok && !slices.ContainsFunc(all, func(other *agentv1.BackupStart) bool {
		at := other.GetAt().AsTime()
		return other.GetVmid() == backup.GetVmid() && at.After(backup.GetAt().AsTime()) && !at.After(list.began)
	})
}

// onStorage limits the wait for a NAS that hangs.
func onStorage(folder string, access func() error) error {
	_, err := stall.Call(folder, stall.LongTimeout, func() (struct{}, error) { return struct{}{}, access() })
	return err
}

// copyBeside gives the copy the mode of its archive, because the list reveals nothing that the archive does not.
func copyBeside(list, archive string) error {
	if _, err := os.Lstat(archive + besideSuffix); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	info, err := os.Stat(archive)
	if err != nil {
		return err
	}
	source, err := os.Open(list)
	if err != nil {
		return err
	}
	defer source.Close()

	return durable.WriteFrom(archive+besideSuffix, ".homelab-*"+besideSuffix+".tmp", func(target io.Writer) error {
		if file, ok := target.(*os.File); ok {
			_ = file.Chmod(info.Mode().Perm()) // an SMB share has one mode for all files
		}
		_, err := io.Copy(target, source)
		return err
	})
}

func deleteOrphans(folder string) error {
	files, err := os.ReadDir(folder)
	for _, file := range files {
		archive, isList := strings.CutSuffix(file.Name(), besideSuffix)
		if !isList || !strings.HasPrefix(archive, "vzdump-qemu-") || !strings.Contains(archive, ".vma") {
			continue
		}
		if _, statErr := os.Lstat(filepath.Join(folder, archive)); errors.Is(statErr, fs.ErrNotExist) {
			err = errors.Join(err, durable.Remove(filepath.Join(folder, file.Name())))
		}
	}
	return err
}

// Fetch copies the lists of some backups from their storage, unless the host has them.
func (l *Lists) Fetch(backups []*agentv1.BackupStart) (err error) {
	lists := l.readFolder()
	for _, backup := range backups {
		archive := l.Locate(backup.GetVolid())
		if _, isHere := findOwnList(lists, backup, backups); !isHere && archive != "" {
			err = errors.Join(err, onStorage(filepath.Dir(archive), func() error { return l.fetchList(backup, archive) }))
		}
	}
	return errors.Join(err, l.deleteOldest())
}

// fetchList follows no link, because anybody who can write to the storage could name a file of the host.
func (l *Lists) fetchList(backup *agentv1.BackupStart, archive string) error {
	source, err := os.OpenFile(archive+besideSuffix, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer source.Close()

	if err := os.MkdirAll(l.Dir, 0o700); err != nil {
		return err
	}
	name := filepath.Join(l.Dir, fmt.Sprintf(nameFormat, backup.GetVmid(), backup.GetAt().AsTime().UnixMilli()))
	return durable.WriteFrom(name, ".tmp-*", func(target io.Writer) error {
		_, err := io.Copy(&boundedWriter{file: target, host: l.Host}, source)
		return err
	})
}
