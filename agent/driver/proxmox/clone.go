package proxmox

import (
	"context"
	"errors"
	"fmt"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// clone creates a VM from a template. It runs pvesm status, qm clone, one qm set for the identity
// and all other settings, and a resize. Between the clone and the set, the VM has our mark but not
// our uuid. Only the call that made the clone continues from that state; any other call treats the
// VM as half-built.
func (d *Driver) clone(ctx context.Context, req *driverv1.CreateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	call, err := args.Clone(req, req.GetHardware().GetSystemDisk().GetStorage())
	if err != nil {
		return nil, err
	}

	return d.changeAndReadVM(ctx, "creating", req, report, func(ctx context.Context, s *session) error {
		s.from = req.GetTemplate()
		call, node, err := d.routeClone(call)
		if err != nil {
			return err
		}

		begun := false // true once this call starts the clone; only then is a bare clone accepted
		there := func() (bool, error) {
			if begun && s.hasBareClone() {
				return true, nil
			}
			return s.existsAsOurs()
		}

		how := fmt.Sprintf("as a full clone of template %d", s.from.GetVmid())
		if req.GetLinked() {
			how = fmt.Sprintf("as a linked clone of template %d", s.from.GetVmid())
		}
		out, err := s.createIfMissing(ctx, call, how, there, func() error {
			if err := d.preflight(ctx, req, report); err != nil {
				return err
			}
			begun = true
			return nil
		})
		if node != "" && begun && ctx.Err() == nil {
			err = s.remoteFailure(node, out, err)
		}
		if err != nil {
			clonedAnyway := begun && ctx.Err() == nil && s.hasBareClone()
			if !clonedAnyway {
				return err
			}
		}

		if err := s.configureClone(ctx, req, begun); err != nil {
			return err
		}
		return s.finishCreate(ctx, req)
	})
}

// isBareClone reports whether qm clone has finished the VM, which has our mark but none of its settings yet.
func (s *session) isBareClone(c *parse.Config) bool {
	return vmconfig.IsHalfCloned(s.id, c) && c.Lock() == "" && !c.CloneBegun()
}

// hasBareClone is isBareClone for the VM's current configuration.
func (s *session) hasBareClone() bool {
	c, err := s.d.host.Config(s.id.GetVmid())
	return err == nil && s.isBareClone(c)
}

// configureClone sets the clone's identity and all settings that the template lacks. It uses one qm set,
// guarded by the configuration's digest.
func (s *session) configureClone(ctx context.Context, req *driverv1.CreateRequest, begun bool) error {
	vmid := s.id.GetVmid()
	slot := req.GetHardware().GetSystemDisk().GetSlot()
	_, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.d.host.Config(vmid)
		switch {
		case errors.Is(err, errdefs.ErrNotFound):
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "qm clone reported success, but there is no VM %d", vmid)
		case err != nil:
			return nil, err
		case vmconfig.CheckOurs(s.id, c) == nil:
			return nil, nil
		case !begun || !s.isBareClone(c):
			_, err := s.ownConfig()
			return nil, err
		}

		drive, ok := c.Drive(slot)
		if !ok || !drive.IsDisk() || parse.Owner(drive.Volid) != vmid {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d was cloned but lacks disk %s of its own (qm config %d)", vmid, slot, vmid)
		}
		return new(args.Configure(req, drive.Volid, c.Digest)), nil
	})
	if err == nil {
		return nil
	}

	c, readErr := s.d.host.Config(vmid)
	switch {
	case readErr == nil && vmconfig.CheckOurs(s.id, c) == nil:
		return nil
	case readErr == nil && begun && vmconfig.IsHalfCloned(s.id, c):
		// Never return ErrRefused here, because the clone already exists.
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d was cloned, but its settings were not applied: %w", vmid, err)
	}
	return err
}

// templateFaults reads the template's current configuration, and lists the reasons why it cannot be
// cloned.
func (d *Driver) templateFaults(req *driverv1.CreateRequest, storages []parse.StorageConfig) ([]string, error) {
	id := req.GetTemplate()
	c, _, err := d.host.ClusterConfig(id.GetVmid())
	if errors.Is(err, errdefs.ErrNotFound) {
		return []string{fmt.Sprintf("there is no template %d", id.GetVmid())}, nil
	}
	if err != nil {
		return nil, err
	}
	return vmconfig.TemplateFaults(req, c, storages), nil
}
