package storage

import (
	"errors"
	"fmt"
	"os"

	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// Folder returns where a storage keeps its volumes, as a path of the lab's machine.
func (r *Storages) Folder(s *Storage) string { return r.Path(s.baseDir()) }

// FillMetadata uses up the metadata of a storage's thin pool, or extends it.
func (r *Storages) FillMetadata(id string, full bool) error {
	s, err := r.EnabledStorage(id)
	if err != nil {
		return err
	}
	if s.Type != "lvmthin" {
		return fmt.Errorf("storage %s is no thin pool of LVM", id)
	}
	err = r.Update(func(c *node.Config) {
		c.Faults.MetadataFull = schema.Without(c.Faults.MetadataFull, id)
		if full {
			c.Faults.MetadataFull = append(c.Faults.MetadataFull, id)
		}
	})
	return errors.Join(err, r.NoteChange(s))
}

// ForbidDeletion makes a storage refuse the deletion of archives, as a NAS with too few permissions does.
func (r *Storages) ForbidDeletion(id string, forbidden bool) error {
	if _, err := r.EnabledStorage(id); err != nil {
		return err
	}
	return r.Update(func(c *node.Config) {
		c.Faults.NoDelete = schema.Without(c.Faults.NoDelete, id)
		if forbidden {
			c.Faults.NoDelete = append(c.Faults.NoDelete, id)
		}
	})
}

// NoteChange writes the file that LVM writes after each change of a volume group.
func (r *Storages) NoteChange(s *Storage) error {
	if !s.isLVM() {
		return nil
	}
	return errors.Join(os.MkdirAll(r.Path("etc/lvm/backup"), 0o700), node.ReplaceFile(r.Path("etc/lvm/backup", s.get("vgname")), nil, 0o600))
}
