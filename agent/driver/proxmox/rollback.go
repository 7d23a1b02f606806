package proxmox

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pveparse"
)

// rollback undoes a create that was broken off, or completes a destroy that was. A half-built VM
// has no identity, or only the mark of a clone. The caller knows by the intent that it wrote
// before the create that the VM is ours. qm destroy leaves the image that was being filled, so
// rollback frees volumes by name: those of the VMID that did not exist before and that no
// configuration names. If rollback is broken off itself, it can be repeated, and continues where
// it was.
func (s *session) rollback(ctx context.Context, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	if err := s.idle(ctx); err != nil {
		return err
	}
	// Before anything is removed it must be sure that all of it can be seen.
	c, err := s.remains(req)
	if err != nil {
		return err
	}
	if _, err := s.listed(ctx, req); err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "half-built VM %d is not rolled back before all its volumes can be seen: %w", vmid, err)
	}
	if c != nil && c.Lock() != "" {
		s.report(programs.Progress(s.phase, fmt.Sprintf("rolling half-built VM %d back", vmid), remaining(ctx)))
		if _, err := s.attempt(ctx, func() (args.Call, bool, error) {
			c, err := s.remains(req)
			return args.Unlock(vmid), c == nil || err != nil || c.Lock() == "", err
		}); err != nil {
			return err
		}
	}
	_, err = s.attempt(ctx, func() (args.Call, bool, error) {
		c, err := s.remains(req)
		return args.Destroy(vmid, false), c == nil || err != nil, err
	})
	if ctx.Err() != nil && err != nil {
		return err
	}
	c, lookErr := s.remains(req)
	switch {
	case lookErr != nil:
		return lookErr
	case c != nil && err != nil:
		return err
	case c != nil:
		return errdefs.Errorf(errdefs.ErrUnavailable, "half-built VM %d still exists after qm destroy", vmid)
	}
	return s.freeNew(ctx, req)
}

// remains reads what is left of a half-built VM; nil when nothing is left. It refuses a VM that
// is complete, and a VMID that another guest uses.
func (s *session) remains(req *driverv1.DestroyRequest) (*pveparse.Config, error) {
	vmid := s.id.GetVmid()
	c, err := s.d.host.Config(vmid)
	switch {
	case errors.Is(err, errdefs.ErrNotFound):
		who, err := s.d.host.Elsewhere(vmid)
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
	case s.from != nil && halfCloned(s.id, c), req.GetTemplate() && torn(s.id, c):
		return c, s.removable(c, req)
	}
	if err := ours(s.id, c); err != nil {
		return nil, err
	}
	return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is whole and not half-built, so it is not rolled back; creating it again finishes it", vmid)
}

// torn tells whether a VM is what a killed qm template leaves: marked as a template, while its
// disk is no base volume yet, or is not recorded as one.
func torn(id *homelabv1.Identity, c *pveparse.Config) bool {
	return ours(id, c) == nil && c.Template() && !slices.ContainsFunc(c.Volumes(), isBase)
}

// removable refuses a half-built VM when qm destroy would remove a volume that is not from the
// create that was broken off.
func (s *session) removable(c *pveparse.Config, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	switch pid, _, err := s.d.qemu.AnyPID(vmid); {
	case err != nil:
		return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", vmid, err)
	case pid != 0:
		return s.refuse(c, "it is half-built, but runs; stop it first")
	case c.Protection():
		return s.refuse(c, "its protection is on (qm set %d --protection 0)", vmid)
	}
	others, err := s.d.host.References(vmid)
	if err != nil {
		return err
	}
	for _, v := range c.Volumes() {
		switch {
		case pveparse.Owner(v) != vmid:
		case slices.Contains(req.GetVolumesBefore(), v), slices.Contains(req.GetKeep(), v):
			return s.refuse(c, "its %s was there before it (qm config %d)", v, vmid)
		case isBase(v), others.Has(v):
			return s.refuse(c, "other VMs use its %s", v)
		}
	}
	return nil
}

// listed lists the VMID's volumes on the storages that the request is about.
func (s *session) listed(ctx context.Context, req *driverv1.DestroyRequest) ([]pveparse.ListedVolume, error) {
	all, unlisted, err := s.d.volumes(ctx, s.id.GetVmid(), s.report)
	if err != nil {
		return nil, err
	}
	if why := reasons(unlisted, req.GetStorages()...); why != "" {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%s", why)
	}
	return slices.DeleteFunc(all, func(v pveparse.ListedVolume) bool {
		return len(req.GetStorages()) > 0 && !slices.Contains(req.GetStorages(), pveparse.Storage(v.Volid))
	}), nil
}

// freeNew frees the volumes of the VMID that did not exist before the create.
func (s *session) freeNew(ctx context.Context, req *driverv1.DestroyRequest) error {
	vmid := s.id.GetVmid()
	listed, err := s.listed(ctx, req)
	if err != nil {
		return err
	}
	named, err := s.d.host.References(0)
	if err != nil {
		return err
	}
	var free []string
	for _, v := range listed {
		// Only volumes of a name that Proxmox gives: a file that a person put into
		// the folder is not from a create.
		if !pveparse.Given(v.Volid) || slices.Contains(req.GetVolumesBefore(), v.Volid) ||
			slices.Contains(req.GetKeep(), v.Volid) || named.Has(v.Volid) {
			continue
		}
		// Only the rollback of a template frees what clones could stand on.
		if isBase(v.Volid) && !req.GetTemplate() {
			continue
		}
		free = append(free, v.Volid)
	}
	for _, v := range free {
		if _, err := s.attempt(ctx, func() (args.Call, bool, error) {
			_, err := s.remains(req)
			return args.Free(v, vmid), err != nil, err
		}); err != nil {
			return err
		}
	}
	left, err := s.still(ctx, free)
	if err != nil || len(left) == 0 {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "half-built VM %d is rolled back, but its volume %s is still there (pvesm free %s)", vmid, left[0], left[0])
}
