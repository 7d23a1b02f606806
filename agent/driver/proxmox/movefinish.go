package proxmox

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/sh"
	"github.com/homeiac/homelab/internal/text/human"
)

// finishMoves finishes the interrupted moves of a call's VMs, before the call does its own work. vmids is one VM, or
// the source and the target of a move.
//
// The call was planned with the disk in the placeholder VM. So a disk that was moving to the guest returns to the placeholder,
// unless the call moves disks in the same direction.
func (d *Driver) finishMoves(ctx context.Context, vmids []int32, report driver.Report) error {
	open, err := d.openMoves(vmids...)
	if err != nil {
		return err
	}

	for _, r := range open {
		m := d.newMove(r.From.identity(), r.To.identity(), r.Slot, report)
		if m.isAnyVMRunning() {
			continue // it must be possible to stop the guest first
		}

		result, err := m.finish(ctx, r)
		switch sameDirection := slices.Equal(vmids, []int32{r.From.VMID, r.To.VMID}); {
		case err != nil:
		case result == notMoved:
			err = durable.Remove(d.movePath(r))
		case result == movedNow && r.From.isPlaceholder() && !sameDirection:
			if placeholder, _ := d.configOf(r.From); placeholder != nil {
				err = d.newMove(r.To.identity(), r.From.identity(), r.ToSlot, report).run(ctx)
			}
		}
		if err != nil {
			return fmt.Errorf("finish the interrupted move of disk %s from VM %d to VM %d: %w", r.Slot, r.From.VMID, r.To.VMID, err)
		}
	}
	return nil
}

func (m *move) isAnyVMRunning() bool {
	return slices.ContainsFunc([]*session{m.from, m.to}, func(s *session) bool {
		pid, _, err := s.d.qemu.AnyPID(s.id.GetVmid())
		return err == nil && pid != 0
	})
}

// moveResult is what finish found.
type moveResult int

const (
	notMoved    moveResult = iota // the source still has the disk
	notFound                      // the disk has left the source, and no volume is provably that disk
	movedBefore                   // the target had it already
	movedNow
)

// finish does what qm left undone after it had renamed the volume, and then removes the record. It frees nothing.
func (m *move) finish(ctx context.Context, r moveRecord) (moveResult, error) {
	d := m.from.d
	for _, s := range []*session{m.from, m.to} {
		if err := s.awaitIdle(ctx); err != nil {
			return notMoved, err
		}
	}

	st, err := d.stateOf(r)
	gone := st.source == nil && st.target == nil
	if err != nil || st.replaced || gone {
		return notMoved, err
	}
	if st.inSource {
		listed, err := m.from.volumesBeside(ctx, r.Volid)
		if _, exists := findVolume(listed, r.Volid); exists || err != nil {
			return notMoved, err
		}
	}

	result := movedBefore
	volid := ""
	if !st.inTarget {
		if volid, err = m.renamedVolume(ctx, r); err != nil || volid == "" || st.target == nil {
			return notFound, err
		}
		result = movedNow
	}

	if st.inSource {
		if err := m.from.forgetDrive(r.Slot, r.Volid); err != nil {
			return notFound, err
		}
	}
	if volid != "" {
		if err := m.to.attachVolume(ctx, r.ToSlot, volid, r.valueWith(volid)); err != nil {
			return notFound, err
		}
		m.from.notef("the move of disk %s from VM %d to VM %d was interrupted, and is finished now: its volume is %s", r.Slot, r.From.VMID, r.To.VMID, volid)
	}

	if r.Boots {
		if err := m.to.addToBootOrder(ctx, r.ToSlot); err != nil {
			return result, err
		}
	}
	return result, durable.Remove(d.movePath(r))
}

// volumesBeside lists the volumes of the session's VMID on the storage of a volume.
func (s *session) volumesBeside(ctx context.Context, volid string) ([]parse.ListedVolume, error) {
	storage, err := s.d.storage(parse.Storage(volid))
	if err != nil {
		return nil, err
	}
	return s.d.volumesOn(ctx, storage, s.id.GetVmid(), s.report)
}

// strayVolumes lists the volumes of the target's VMID, on the disk's storage, that no configuration names.
func (m *move) strayVolumes(ctx context.Context, r moveRecord) ([]parse.ListedVolume, error) {
	listed, err := m.to.volumesBeside(ctx, r.Volid)
	if err != nil {
		return nil, err
	}
	named, err := m.to.d.host.References(0)
	if err != nil {
		return nil, err
	}

	if base := parse.BaseVolume(r.Volid); base != "" {
		for i, v := range listed {
			if parse.Base(v.Volid) == "" {
				_, name, _ := strings.Cut(v.Volid, ":")
				listed[i].Volid = base + "/" + name
			}
		}
	}
	return slices.DeleteFunc(listed, func(v parse.ListedVolume) bool { return named.Has(v.Volid) }), nil
}

// renamedVolume returns the disk's new volume, or "" without proof. The proof is that exactly one volume has appeared
// at the target's VMID since the record, on the same storage and with the same size, and that no VM has it.
func (m *move) renamedVolume(ctx context.Context, r moveRecord) (string, error) {
	stray, err := m.strayVolumes(ctx, r)
	stray = slices.DeleteFunc(stray, func(v parse.ListedVolume) bool {
		return slices.Contains(r.Before, parse.VolumeName(v.Volid)) || v.SizeBytes != r.SizeBytes
	})
	if err != nil || len(stray) != 1 {
		return "", err
	}
	return stray[0].Volid, nil
}

// unprovenVolumeError returns the error for a disk whose volume is gone, with the volumes that may be it.
func (m *move) unprovenVolumeError(ctx context.Context, r moveRecord) error {
	stray, err := m.strayVolumes(ctx, r)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("volume %s, disk %s of VM %d, no longer exists", r.Volid, r.Slot, r.From.VMID)
	if len(stray) == 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "%s\nto look for it: pvesm list %s", text, parse.Storage(r.Volid))
	}
	text += "; an interrupted move may have renamed it, but that is not certain"
	for _, v := range stray {
		text += fmt.Sprintf("\nif it is %s (%s): qm set %d --%s %s", v.Volid, human.Size(v.SizeBytes), r.To.VMID, r.ToSlot, sh.Word(r.valueWith(v.Volid)))
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%s\nthen run the same command again", text)
}

// forgetDrive takes a volume that no longer exists out of the VM's configuration. qm would keep it as a detached disk,
// or try to free it.
func (s *session) forgetDrive(slot, volid string) error {
	if _, err := s.readChangeableConfig(); err != nil {
		return err
	}
	return s.d.host.RemoveDrive(s.id.GetVmid(), slot, volid)
}

// attachVolume gives the VM an existing volume in a free slot. value is the volume with its options.
func (s *session) attachVolume(ctx context.Context, slot, volid, value string) error {
	_, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.readChangeableConfig()
		if err != nil {
			return nil, err
		}
		_, taken := c.Drive(slot)
		if taken {
			return nil, nil
		}
		return new(args.AttachVolume(s.id.GetVmid(), slot, value, c.Digest)), nil
	})
	if err != nil {
		return err
	}

	c, err := s.ownConfig()
	if err != nil {
		return err
	}
	if !slices.Contains(c.Volumes(), volid) {
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d did not get %s (qm config %[1]d)", s.id.GetVmid(), volid)
	}
	return nil
}
