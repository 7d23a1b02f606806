package proxmox

import (
	"context"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/text/human"
)

// Update implements driver.Driver. If the request names no settings, it only increases cores,
// memory and disk sizes. On a running VM, some changes stay pending until the next start; the
// returned VM lists them.
func (d *Driver) Update(ctx context.Context, req *driverv1.UpdateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeAndReadVM(ctx, "updating", req, report, func(ctx context.Context, s *session) error {
		if len(req.GetSettings()) > 0 {
			return s.applySettings(ctx, req)
		}

		hw := req.GetHardware()
		_, err := s.attempt(ctx, func() (*args.Call, error) {
			c, err := s.readChangeableConfig()
			if err != nil {
				return nil, err
			}
			if cannot := vmconfig.UnsupportedChanges(s.id.GetVmid(), c, hw); cannot != "" {
				return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d was not changed: %s", s.id.GetVmid(), cannot)
			}
			cpus, memory := vmconfig.NeededIncreases(c, hw)
			if cpus == (args.CPUs{}) && memory == 0 {
				return nil, nil
			}
			return new(args.SetCPUsAndMemory(s.id.GetVmid(), cpus, memory, c.Digest)), nil
		})
		if err != nil {
			return err
		}

		for _, disk := range diskslot.AllDisks(hw) {
			if err := s.growDisk(ctx, disk); err != nil {
				return err
			}
		}

		c, err := s.ownConfig()
		if err != nil {
			return err
		}
		if cpus, memory := vmconfig.NeededIncreases(c, hw); cpus != (args.CPUs{}) || memory != 0 {
			return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d has %d cores and %s after the change", s.id.GetVmid(), c.CPUs(), human.Size(c.MemoryBytes()))
		}
		return nil
	})
}
