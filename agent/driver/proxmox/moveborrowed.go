package proxmox

import (
	"context"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// moveBorrowed moves the line of a disk that the source VM does not own. The target gets the line first, so that an interruption cannot lose it.
func (m *move) moveBorrowed(ctx context.Context, source *parse.Config) error {
	line := source.Main.Keys[m.slot]
	err := m.to.ensureDrive(ctx, m.slot, m.disk.Volid, func(digest string) args.Call { return args.SetDrive(m.to.id.GetVmid(), m.slot, line, digest) })
	if err != nil {
		return err
	}
	return m.from.ensureDrive(ctx, m.slot, "", func(digest string) args.Call { return args.DeleteDrive(m.from.id.GetVmid(), m.slot, digest) })
}

// ensureDrive runs a call unless the VM has volid in a slot already, and checks the result. An empty volid stands for a free slot.
func (s *session) ensureDrive(ctx context.Context, slot, volid string, call func(digest string) args.Call) error {
	_, failed := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.ownConfig()
		if err != nil {
			return nil, err
		}
		if drive, _ := c.Drive(slot); drive.Volid == volid {
			return nil, nil
		}
		return new(call(c.Digest)), nil
	})

	c, err := s.ownConfig()
	if err != nil {
		return err
	}
	switch drive, _ := c.Drive(slot); {
	case drive.Volid == volid:
		return nil
	case failed != nil:
		return failed
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "qm set reported success, but %s of VM %d has not changed", slot, s.id.GetVmid())
}
