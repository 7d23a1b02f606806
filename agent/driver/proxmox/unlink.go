package proxmox

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// unlinkClone replaces the linked clone in a slot with a full copy on the same storage. qm disk move stays on a storage
// only if the format changes, which works for files. Any other volume is imported again, while the VM is stopped.
func (s *session) unlinkClone(ctx context.Context, slot string) error {
	vmid := s.id.GetVmid()
	var clone parse.Drive
	_, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.readChangeableConfig()
		if errors.Is(err, errdefs.ErrNotFound) { // an earlier attempt has moved the VM
			return nil, nil
		}
		if err != nil {
			return nil, err
		}

		d, _ := c.Drive(slot)
		if !d.IsDisk() || parse.Base(d.Volid) == "" {
			return nil, nil
		}
		clone = d
		s.progressf(ctx, "copying disk %s (%s) of VM %d, so that it no longer needs its template", slot, human.Size(d.SizeBytes), vmid)
		call, err := s.copyCall(c, d)
		return &call, err
	})
	if err != nil || clone.Volid == "" {
		return err
	}
	return s.freeClone(ctx, clone)
}

// copyCall returns the call that copies a linked clone.
func (s *session) copyCall(c *parse.Config, d parse.Drive) (args.Call, error) {
	vmid := s.id.GetVmid()
	storage := parse.Storage(d.Volid)
	switch {
	case parse.IsForeign(d.Volid, vmid):
		return args.Call{}, errdefs.Errorf(errdefs.ErrRefused, "%s belongs to another VMID", d.Volid)
	case len(c.Snapshots) > 0:
		return args.Call{}, errdefs.Errorf(errdefs.ErrRefused, "VM %d has snapshots (qm listsnapshot %[1]d)", vmid)
	case parse.Format(d.Volid) != "raw":
		return args.MoveToRaw(vmid, d.Slot, storage, c.Digest), nil
	}

	switch pid, _, err := s.d.qemu.AnyPID(vmid); {
	case err != nil:
		return args.Call{}, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", vmid, err)
	case pid != 0:
		return args.Call{}, errdefs.Errorf(errdefs.ErrRefused, "VM %d is running, and Proxmox can copy a disk within storage %s only while the VM is stopped", vmid, storage)
	}

	options := parse.Options(c.Main.Keys[d.Slot], "file")
	delete(options, "file")
	delete(options, "size")
	return args.CopyDisk(vmid, d.Slot, storage, d.Volid, options, c.Digest), nil
}

// freeClone checks that a copy has taken the place of a linked clone, and frees the clone if Proxmox has only
// detached it.
func (s *session) freeClone(ctx context.Context, clone parse.Drive) error {
	_, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.ownConfig()
		if err != nil {
			return nil, err
		}
		if d, _ := c.Drive(clone.Slot); !d.IsDisk() || parse.Base(d.Volid) != "" || d.SizeBytes < clone.SizeBytes {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "Proxmox reported success, but VM %d has %s there (qm config %[1]d)",
				s.id.GetVmid(), cmp.Or(d.Volid, "none"))
		}

		drives := c.Main.Drives()
		i := slices.IndexFunc(drives, func(d parse.Drive) bool { return d.Volid == clone.Volid && parse.IsUnusedSlot(d.Slot) })
		if i < 0 {
			return nil, nil
		}
		return new(args.FreeDetached(s.id.GetVmid(), drives[i].Slot, c.Digest)), nil
	})
	return err
}
