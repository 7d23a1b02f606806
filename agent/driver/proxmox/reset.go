package proxmox

import (
	"context"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Reset implements driver.Optional with qm reset. The guest need not answer, but QEMU must. Each
// call resets the VM again. A paused VM stays paused.
func (d *Driver) Reset(ctx context.Context, req *driverv1.ResetRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, "resetting", req.GetIdentity(), req.GetDeadline().AsDuration(), report,
		func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
			vmid := s.id.GetVmid()
			if _, err := s.attempt(ctx, func() (*args.Call, error) {
				if _, err := s.readChangeableConfig(); err != nil {
					return nil, err
				}
				pid, err := d.qemu.PID(vmid)
				switch {
				case err != nil:
					return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", vmid, err)
				case pid == 0:
					return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is stopped, so it cannot be reset (qm start %d)", vmid, vmid)
				}
				s.progressf(ctx, "resetting VM %d", vmid)
				return new(args.Reset(vmid)), nil
			}); err != nil {
				return nil, err
			}

			if pid, err := d.qemu.PID(vmid); err != nil || pid == 0 {
				return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is not running after its reset (qm start %d)", vmid, vmid)
			}
			return d.waitForKnownState(ctx, vmid)
		})
}
