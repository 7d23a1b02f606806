package proxmox

import (
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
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
	case s.from != nil && isHalfCloned(s.id, c), req.GetTemplate() && isHalfTemplate(s.id, c), s.discards && isDiscardable(s.id, c):
		return c, s.checkRemovable(c, req)
	}

	if err := checkOurs(s.id, c); err != nil {
		return nil, err
	}
	return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is not rolled back, because the whole VM exists; repeat the creation to finish it", vmid)
}

// isHalfTemplate reports whether a VM was left by a killed qm template: it is marked as a template, but its
// configuration has no base volume yet.
func isHalfTemplate(id *homelabv1.Identity, c *parse.Config) bool {
	return checkOurs(id, c) == nil && c.IsTemplate() && !slices.ContainsFunc(c.Volumes(), isBaseVolume)
}

// checkRemovable refuses a half-built VM if qm destroy would remove a volume that the interrupted create
// did not make.
func (s *session) checkRemovable(c *parse.Config, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	switch pid, _, err := s.d.qemu.AnyPID(vmid); {
	case err != nil:
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", vmid, err)
	case pid != 0:
		return s.destroyRefusal(c, "the VM is incomplete, but still runs; stop it first")
	case c.Protection():
		return s.destroyRefusal(c, "its protection is on (qm set %d --protection 0)", vmid)
	}

	others, err := s.d.host.References(vmid)
	if err != nil {
		return err
	}
	for _, v := range c.Volumes() {
		switch {
		case parse.Owner(v) != vmid:
		case slices.Contains(req.GetVolumesBefore(), v), slices.Contains(req.GetKeep(), v):
			return s.destroyRefusal(c, "volume %s existed before the VM was created (qm config %d)", v, vmid)
		case isBaseVolume(v), others.Has(v):
			return s.destroyRefusal(c, "other VMs use its volume %s", v)
		}
	}
	return nil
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
		// Free only volumes with a name that Proxmox generates. A file that a user put into the
		// folder does not come from a create.
		stays := slices.Contains(req.GetVolumesBefore(), v.Volid) || slices.Contains(req.GetKeep(), v.Volid)
		if !parse.HasGeneratedName(v.Volid) || stays || named.Has(v.Volid) {
			continue
		}
		// Linked clones may depend on a base volume, so only a template's rollback frees it.
		if isBaseVolume(v.Volid) && !req.GetTemplate() {
			continue
		}
		free = append(free, v.Volid)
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
