// Package storage simulates a node's storages, their volumes and the program pvesm. Each
// type of storage can do what Proxmox's plugin for it can (see storageTypes).
package storage

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// Storages are the storages of a host, as one call of a program uses them.
type Storages struct {
	*node.Call
}

// New returns the storages for a call.
func New(c *node.Call) *Storages { return &Storages{c} }

// Storage is one section of storage.cfg.
type Storage struct {
	ID, Type string
	keys     []string // in file order
	values   map[string]string
}

func (s *Storage) get(key string) string { return s.values[key] }

func (s *Storage) set(key, value string) {
	if s.values == nil {
		s.values = map[string]string{}
	}
	if _, ok := s.values[key]; !ok {
		s.keys = append(s.keys, key)
	}
	s.values[key] = value
}

func (s *Storage) unset(key string) {
	delete(s.values, key)
	s.keys = slices.DeleteFunc(s.keys, func(k string) bool { return k == key })
}

func (s *Storage) content() []string {
	if c := schema.SplitList(s.get("content")); len(c) > 0 {
		return c
	}
	return strings.Fields(s.Kind().defaultContent)
}

// SupportsContent reports whether the storage is for a type of content.
func (s *Storage) SupportsContent(content string) bool { return slices.Contains(s.content(), content) }

func (s *Storage) isDisabled() bool {
	v, ok := s.values["disable"]
	return ok && v != "0"
}

// OnNode reports whether the storage exists on a node.
func (s *Storage) OnNode(node string) bool {
	nodes := s.get("nodes")
	return nodes == "" || slices.Contains(strings.Split(nodes, ","), node)
}

// StorageList reads storage.cfg.
func (r *Storages) StorageList() ([]*Storage, error) {
	return readStorageCfg(r.Path("etc/pve/storage.cfg"))
}

// FindStorage finds a storage by ID.
func (r *Storages) FindStorage(id string) (*Storage, error) {
	list, err := r.StorageList()
	if err != nil {
		return nil, err
	}
	for _, s := range list {
		if s.ID == id {
			return s, nil
		}
	}
	return nil, fail.With(255, "storage '%s' does not exist", id)
}

// EnabledStorage returns a storage if it is enabled on this host.
func (r *Storages) EnabledStorage(id string) (*Storage, error) {
	s, err := r.FindStorage(id)
	if err != nil {
		return nil, err
	}
	switch {
	case s.isDisabled():
		return nil, fail.With(255, "storage '%s' is disabled", id)
	case !s.OnNode(r.Config().NodeName):
		return nil, fail.With(255, "storage '%s' is not available on node '%s'", id, r.Config().NodeName)
	}
	return s, nil
}

// UsableStorage returns a storage if it is enabled and available.
func (r *Storages) UsableStorage(id string) (*Storage, error) {
	s, err := r.EnabledStorage(id)
	if err != nil {
		return nil, err
	}
	return s, r.activate(s)
}

// ExistingVolume finds a volume on a storage that can be used.
func (r *Storages) ExistingVolume(volid string) (*Volume, error) {
	v, err := r.ParseVolume(volid)
	if err != nil {
		return nil, err
	}
	if _, err := r.UsableStorage(v.Store.ID); err != nil {
		return nil, err
	}
	if _, err := os.Stat(r.Path(v.Path())); err != nil {
		if v.Store.Type == "lvmthin" {
			return v, fail.With(2, "no such logical volume %s", v.logicalVolumeName())
		}
		return v, fail.With(2, "volume '%s' does not exist", volid)
	}
	return v, nil
}

// Usage is a storage's size and what of it is used, in bytes.
type Usage struct {
	Total, Used int64
	reserved    int64 // free, but not for volumes
}

// Free returns the space that is left for volumes.
func (u Usage) Free() int64 { return max(u.Total-u.Used-u.reserved, 0) }

// DefaultTotal is the size of a storage that host.json does not know: one that
// an administrator added.
const DefaultTotal = 100 << 30

// isThick reports whether a volume takes its whole size at once. On other storages it takes what is written.
func (s *Storage) isThick() bool {
	return s.Type == "lvm" || (s.Type == "zfspool" && s.get("sparse") != "1")
}

// reservedBytes returns what an empty volume takes on a thick storage.
func (s *Storage) reservedBytes(size int64) int64 {
	if s.Type == "zfspool" {
		return zvolReservation(size)
	}
	return size
}

// usage counts what the volumes of a storage really take, and what others use.
func (r *Storages) usage(s *Storage) Usage {
	u := Usage{Total: DefaultTotal}
	for _, c := range r.Config().Storages {
		if c.Name == s.ID {
			u.Total = c.TotalBytes
			u.Used = c.ForeignBytes
			u.reserved = c.ReservedBytes
		}
	}

	// The slash follows the link to a NAS.
	_ = filepath.WalkDir(r.Folder(s)+"/", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return nil //nolint:nilerr // gone while we looked
		case d.IsDir() && strings.HasSuffix(path, ".fs"):
			// A guest's own files stand for the inside of its disk.
			return filepath.SkipDir
		case d.IsDir():
			return nil
		}
		if info, err := d.Info(); err == nil && s.isThick() && disk.Backing(path) == "" { // a linked clone reserves nothing
			u.Used += s.reservedBytes(info.Size())
		} else if err == nil && standardArchive.MatchString(d.Name()) {
			u.Used += disk.ArchiveSize(path, info)
		} else if err == nil {
			u.Used += allocatedBytes(info)
		}
		return nil
	})

	u.Used = min(u.Used, u.Total)
	return u
}

// RootUsage returns that of the root file system, on which local is.
func (r *Storages) RootUsage() Usage {
	s, err := r.FindStorage("local")
	if err != nil {
		return Usage{Total: DefaultTotal}
	}
	return r.usage(s)
}
