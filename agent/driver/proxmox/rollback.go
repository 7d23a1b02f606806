package proxmox

import (
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// rollback undoes an interrupted create, or completes an interrupted destroy. A half-built VM has
// no identity, or only a clone's mark, so the caller must prove from its intent that the VM is
// ours. qm destroy leaves a partly imported disk behind, so rollback frees the VMID's volumes by
// name: those that did not exist before and that no configuration references. An interrupted
// rollback can be repeated, and continues where it stopped.
func (s *session) rollback(ctx context.Context, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	if err := s.awaitIdle(ctx); err != nil {
		return err
	}

	// Remove nothing unless the VM and all its volumes can be read.
	c, err := s.readHalfBuiltConfig(req)
	if err != nil {
		return err
	}
	if _, err := s.listVolumes(ctx, req); err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "cannot roll back incomplete VM %d until all its volumes can be listed: %w", vmid, err)
	}

	if c != nil && c.Lock() != "" {
		s.progressf(ctx, "rolling back incomplete VM %d", vmid)
		if _, err := s.attempt(ctx, func() (*args.Call, error) {
			c, err := s.readHalfBuiltConfig(req)
			if c == nil || err != nil || c.Lock() == "" {
				return nil, err
			}
			return new(args.Unlock(vmid)), nil
		}); err != nil {
			return err
		}
	}

	_, err = s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.readHalfBuiltConfig(req)
		if c == nil || err != nil {
			return nil, err
		}
		return new(args.Destroy(vmid, false)), nil
	})
	if ctx.Err() != nil && err != nil {
		return err
	}

	c, readErr := s.readHalfBuiltConfig(req)
	switch {
	case readErr != nil:
		return readErr
	case c != nil && err != nil:
		return err
	case c != nil:
		return errdefs.Errorf(errdefs.ErrUnavailable, "incomplete VM %d still exists after qm destroy", vmid)
	}
	return s.freeNewVolumes(ctx, req)
}

// readHalfBuiltConfig returns the configuration of a half-built VM, or nil if there is none. It refuses a
// complete VM, and a VMID that another guest uses.
func (s *session) readHalfBuiltConfig(req *driverv1.DestroyRequest) (*parse.Config, error) {
	vmid := s.id.GetVmid()
	c, err := s.d.host.Config(vmid)
	switch {
	case errors.Is(err, errdefs.ErrNotFound):
		who, err := s.d.host.DescribeOtherGuest(vmid)
		if err != nil {
			return nil, err
		}
		if who != "" {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VMID %d is taken by %s: its volumes are not freed", vmid, who)
		}
		return nil, nil
	case err != nil:
		return nil, err
	case c.HalfBuilt():
		return c, nil
	case s.isHalfBuilt(c), req.GetTemplate() && vmconfig.IsHalfTemplate(s.id, c):
		return c, s.checkRemovable(c, req)
	}

	return nil, vmconfig.RollbackRefusal(s.id, c)
}

// checkRemovable refuses a half-built VM if qm destroy would remove a volume that the interrupted create
// did not make.
func (s *session) checkRemovable(c *parse.Config, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	switch pid, _, err := s.d.qemu.AnyPID(vmid); {
	case err != nil:
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", vmid, err)
	case pid != 0:
		return vmconfig.DestroyRefusal(vmid, c, "the VM is incomplete, but still runs; stop it first")
	}

	others, err := s.d.host.References(vmid)
	if err != nil {
		return err
	}
	return vmconfig.CheckRemovable(vmid, c, req, others.Has)
}

// listVolumes lists the VMID's volumes on the request's storages, or on all storages if it names none.
func (s *session) listVolumes(ctx context.Context, req *driverv1.DestroyRequest) ([]parse.ListedVolume, error) {
	all, unlisted, err := s.d.listVolumes(ctx, s.id.GetVmid(), s.report)
	if err != nil {
		return nil, err
	}
	if why := joinUnlistedReasons(unlisted, req.GetStorages()...); why != "" {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%s", why)
	}
	return slices.DeleteFunc(all, func(v parse.ListedVolume) bool {
		return len(req.GetStorages()) > 0 && !slices.Contains(req.GetStorages(), parse.Storage(v.Volid))
	}), nil
}

// freeNewVolumes frees the volumes of the VMID that did not exist before the create.
func (s *session) freeNewVolumes(ctx context.Context, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	listed, err := s.listVolumes(ctx, req)
	if err != nil {
		return err
	}
	named, err := s.d.host.References(0)
	if err != nil {
		return err
	}

	var free []string
	for _, v := range listed {
		if vmconfig.IsFreedByRollback(v.Volid, req) && !named.Has(v.Volid) {
			free = append(free, v.Volid)
		}
	}

	failures := map[string]string{}
	for _, v := range free {
		out, err := s.attempt(ctx, func() (*args.Call, error) {
			_, err := s.readHalfBuiltConfig(req)
			if err != nil {
				return nil, err
			}
			return new(args.FreeVolume(v, vmid)), nil
		})
		if err != nil {
			return err
		}
		if why := freeFailure(out, nil); why != "" {
			failures[v] = ": " + why
		}
	}

	left, err := s.remainingVolumes(ctx, free)
	if err != nil || len(left) == 0 {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "incomplete VM %d was rolled back, but its volume %s still exists%s (pvesm free %[2]s)", vmid, left[0], failures[left[0]])
}
