package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/storage"
)

func (l *Lab) faultStorageFull(target string, values []string) error {
	writing := slices.Equal(values, []string{"writing"})
	if writing {
		values = nil
	}
	h, id, off, err := l.parseHostPart(target, values)
	if err != nil {
		return err
	}

	all := h.Storages()
	s, err := all.FindStorage(id)
	if err != nil || !s.OnNode(h.Config().NodeName) {
		return fmt.Errorf("the host has no storage %s", id)
	}

	err = h.Update(func(c *node.Config) {
		i := slices.IndexFunc(c.Storages, func(s node.StorageConfig) bool { return s.Name == id })
		if i < 0 { // an administrator has added it
			i = len(c.Storages)
			c.Storages = append(c.Storages, node.StorageConfig{Name: id, Type: s.Type, TotalBytes: storage.DefaultTotal})
		}
		c.Storages[i].ForeignBytes = c.Storages[i].TotalBytes
		if off {
			c.Storages[i].ForeignBytes = foreignBytes
		}
	})
	if err != nil {
		return err
	}

	marker := filepath.Join(all.Folder(s), disk.NoSpace)
	err = os.RemoveAll(marker)
	if writing {
		err = os.MkdirAll(marker, 0o755)
	}
	return errors.Join(err, all.NoteChange(s), h.WriteStat(h.Now()))
}

func (l *Lab) faultStorageOff(target string, values []string) error {
	h, id, off, err := l.parseHostPart(target, values)
	if err != nil {
		return err
	}
	return h.SetStorageOffline(id, !off)
}

func (l *Lab) faultMetadataFull(target string, values []string) error {
	h, id, off, err := l.parseHostPart(target, values)
	if err != nil {
		return err
	}
	return h.Storages().FillMetadata(id, !off)
}

func (l *Lab) faultNoDelete(target string, values []string) error {
	h, id, off, err := l.parseHostPart(target, values)
	if err != nil {
		return err
	}
	return h.Storages().ForbidDeletion(id, !off)
}

// faultStorageHang puts a named pipe in the place of a storage's folder. Opening that blocks a thread as a hard NFS mount
// does, and needs no root.
func (l *Lab) faultStorageHang(target string, values []string) error {
	h, id, off, err := l.parseHostPart(target, values)
	if err != nil {
		return err
	}
	s, err := h.Storages().EnabledStorage(id)
	if err != nil {
		return err
	}

	folder := h.Storages().Folder(s)
	info, err := os.Lstat(folder)
	switch hangs := err == nil && info.Mode()&fs.ModeNamedPipe != 0; {
	case !s.IsFileBased():
		return fmt.Errorf("storage %s has no folder", id)
	case hangs != off:
		return nil
	case !off:
		return errors.Join(h.SetStorageOffline(id, true), os.MkdirAll(filepath.Dir(folder), 0o755), unix.Mkfifo(folder, 0o600))
	}

	writer, err := os.OpenFile(folder, os.O_RDWR, 0) // lets all readers go on
	if err != nil {
		return err
	}
	defer writer.Close()
	return errors.Join(os.Remove(folder), h.SetStorageOffline(id, false))
}
