package proxmox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// CreateTemplate implements driver.Optional. It runs pvesm status, qm create, a resize and qm template.
func (d *Driver) CreateTemplate(ctx context.Context, req *driverv1.CreateTemplateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	call, err := args.CreateTemplate(req)
	if err != nil {
		return nil, err
	}

	return d.changeAndReadVM(ctx, "creating", req, report, func(ctx context.Context, s *session) error {
		_, err := s.createIfMissing(ctx, call, "from "+req.GetImagePath(), s.existsAsOurs, func() error { return d.checkTemplateRequest(ctx, req, report) })
		if err != nil {
			return err
		}
		if err := s.growTemplate(ctx, req); err != nil {
			return err
		}
		return s.convertToTemplate(ctx)
	})
}

// growTemplate gives a future template the size of its clones. On thick storage that would take real space, so there it
// keeps the image's size.
func (s *session) growTemplate(ctx context.Context, req *driverv1.CreateTemplateRequest) error {
	storages, err := s.d.host.AllStorages()
	if err != nil {
		return err
	}
	thin := slices.ContainsFunc(storages, func(st parse.StorageConfig) bool { return st.Name == req.GetStorage() && st.Thin })
	if c, err := s.readConvertibleConfig(); err != nil || c.IsTemplate() || !thin {
		return nil //nolint:nilerr // convertToTemplate reports it
	}
	return s.growDisk(ctx, &homelabv1.Disk{Slot: args.SystemSlot, SizeBytes: req.GetSizeBytes()})
}

// convertToTemplate turns the VM into a template, and verifies that its disk is a base volume.
func (s *session) convertToTemplate(ctx context.Context) error {
	vmid := s.id.GetVmid()
	out, failed := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.readConvertibleConfig()
		switch {
		case err != nil:
			return nil, err
		case !c.IsTemplate():
			s.progressf(ctx, "converting VM %d to a template", vmid)
			return new(args.ConvertToTemplate(vmid)), nil
		}
		if hasBaseDisk(c) {
			return nil, nil
		}
		return new(args.ConvertDiskToTemplate(vmid, args.SystemSlot)), nil
	})
	if ctx.Err() != nil && failed != nil {
		return failed
	}

	c, err := s.ownConfig()
	switch {
	case errors.Is(err, errdefs.ErrNotFound):
		return errdefs.Errorf(errdefs.ErrUnavailable, "qm create reported success, but there is no VM %d", vmid)
	case err != nil:
		return err
	case c.IsTemplate() && hasBaseDisk(c):
		return nil
	case failed != nil:
		return failed
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d is not a template after qm template: %s", vmid, out.Reason())
}

// readConvertibleConfig reads the VM's configuration, and refuses a VM that runs or has no system disk.
func (s *session) readConvertibleConfig() (*parse.Config, error) {
	vmid := s.id.GetVmid()
	c, err := s.ownConfig()
	if err != nil {
		return nil, err
	}
	if drive, ok := c.Drive(args.SystemSlot); !ok || !drive.IsDisk() || drive.SizeBytes == 0 {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d was created but lacks disk %s (qm config %d)", vmid, args.SystemSlot, vmid)
	}
	switch pid, _, err := s.d.qemu.AnyPID(vmid); {
	case err != nil:
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d: %w", vmid, err)
	case pid != 0:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is running (process %d), so it cannot become a template; stop it first", vmid, pid)
	}
	return c, nil
}

// hasBaseDisk reports whether a template's system disk is a base volume, which clones need. An
// interrupted conversion marks the VM as a template, but may not have renamed the volume or
// recorded its new name.
func hasBaseDisk(c *parse.Config) bool {
	drive, ok := c.Drive(args.SystemSlot)
	return ok && vmconfig.IsBaseVolume(drive.Volid)
}

// checkTemplateRequest checks the image and the storage before a template is created, and lists all
// faults at once.
func (d *Driver) checkTemplateRequest(ctx context.Context, req *driverv1.CreateTemplateRequest, report driver.Report) error {
	size, fault := d.inspectImage(req.GetImagePath())
	node, faults, storages, err := d.storageCheck(ctx, func(func(string) homelabv1.Provisioning) map[string]int64 {
		return map[string]int64{req.GetStorage(): size}
	}, report)
	if err != nil {
		return err
	}

	if fault != "" {
		faults = append(faults, fault)
	}
	for _, s := range storages {
		if s.Name == req.GetStorage() && !s.SupportsTemplates() { // qm template would still report success
			faults = append(faults, fmt.Sprintf("storage %s, of type %s, does not support templates", s.Name, s.Type))
		}
	}
	if len(faults) > 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "template %d cannot be created on %s: %s", req.GetIdentity().GetVmid(), node, strings.Join(faults, "; "))
	}
	return nil
}

// Storages implements driver.Optional.
func (d *Driver) Storages(ctx context.Context) ([]*homelabv1.Storage, error) {
	configs, err := d.ownStorages()
	if err != nil {
		return nil, err
	}

	if err := d.space.lock(ctx); err != nil {
		return nil, err
	}
	defer d.space.unlock()
	stderr, err := d.space.measure(ctx, d, discardEvent)
	if err != nil {
		return nil, err
	}

	status := d.space.status
	var all []*homelabv1.Storage
	for _, c := range configs {
		st := &homelabv1.Storage{Name: c.Name, Type: c.Type, Content: c.Content, Shared: c.Shared, Path: c.Path}
		i := slices.IndexFunc(status, func(s parse.StorageStatus) bool { return s.Name == c.Name })
		switch {
		case i < 0:
			st.Active = fact.Unknownf("pvesm status does not list it")
			st.SpaceKnown = fact.Unknownf("pvesm status does not list it")
		case status[i].Status != "active":
			why := status[i].Status
			if said := parse.Reason("", stderr); said != "" {
				why += ": " + said
			}
			st.Active = fact.Nof("%s", why)
			st.SpaceKnown = fact.Unknownf("%s", why)
		default:
			st.Active = fact.Yes("")
			st.SpaceKnown = fact.Yes("")
			st.TotalBytes = status[i].TotalBytes
			st.FreeBytes = status[i].AvailableBytes
		}
		all = append(all, st)
	}
	return all, nil
}
