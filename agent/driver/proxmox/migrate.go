package proxmox

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// Migrate implements driver.Optional with qm migrate. If the VM is still on this node, the
// migration failed. It may have failed even if the VM is gone, because Proxmox resumes the VM on
// the other node only after it has moved the configuration.
func (d *Driver) Migrate(ctx context.Context, req *driverv1.MigrateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeAndReadVM(ctx, "migrating", req, report, func(ctx context.Context, s *session) error {
		for _, slot := range req.GetDestination().GetUnlink() {
			if err := s.unlinkClone(ctx, slot); err != nil {
				return fmt.Errorf("cannot convert disk %s from a linked clone to a full copy: %w", slot, err)
			}
		}
		return s.migrate(ctx, req.GetDestination())
	})
}

func (s *session) migrate(ctx context.Context, to *homelabv1.Destination) error {
	vmid := s.id.GetVmid()
	call, err := args.Migrate(vmid, to)
	if err != nil {
		return err
	}

	out, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.ownConfig()
		if errors.Is(err, errdefs.ErrNotFound) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		s.progressf(ctx, "migrating VM %d (%s) to %s", vmid, c.Name(), to.GetNode())
		return &call, nil
	})
	if ctx.Err() != nil && err != nil {
		return err
	}

	if _, readErr := s.d.host.Config(vmid); !errors.Is(readErr, errdefs.ErrNotFound) {
		if cause := cmp.Or(err, readErr); cause != nil {
			return cause
		}
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is still on this host after the migration: %s", vmid, out.Reason())
	}
	if err != nil {
		// Always return ErrRefused: a retry would find the VM gone and report success.
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is on %s now, but its migration ended with an error: %v; %v",
			vmid, to.GetNode(), err, remediation.Status.To("to see whether the VM is running"))
	}
	return nil
}
