package proxmox

import (
	"context"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// SetCloudInit implements driver.Optional. A change of the medium works on every bus, and needs no hotplug.
func (d *Driver) SetCloudInit(ctx context.Context, req *driverv1.SetCloudInitRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeAndReadVM(ctx, "updating", req, report, func(ctx context.Context, s *session) error {
		for _, e := range vmconfig.CloudInitEdits(req) {
			if err := s.applyEdit(ctx, e); err != nil {
				return err
			}
		}
		return nil
	})
}

// applyEdit makes a change, and checks that the configuration has it.
func (s *session) applyEdit(ctx context.Context, change vmconfig.Edit) error {
	next := func() (*args.Call, error) {
		c, err := s.ownConfig()
		if err != nil {
			return nil, err
		}
		return change(s.id.GetVmid(), c), nil
	}

	out, err := s.attempt(ctx, next)
	if err != nil {
		return err
	}

	call, err := next()
	if call == nil {
		return err
	}
	return errdefs.Errorf(errdefs.ErrRefused, "VM %d did not accept %s: %s (qm pending %[1]d)", s.id.GetVmid(), strings.Join(call.Keys(), ", "), out.Reason())
}
