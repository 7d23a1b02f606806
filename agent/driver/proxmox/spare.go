package proxmox

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

const (
	unpackDeadline = 48 * time.Hour
	// plugDeadline allows for a backup of the running VM, which locks it.
	plugDeadline = 6 * time.Hour
)

// AttachArchive implements driver.Optional. It locks the running VM only to plug the disks in, so no repair waits for the unpacking.
func (d *Driver) AttachArchive(ctx context.Context, req *driverv1.AttachArchiveRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	call, err := args.Unpack(req.GetSpare(), req.GetArchive(), req.GetStorage(), req.GetBandwidth())
	if err != nil {
		return nil, err
	}

	var spare *parse.Config
	_, err = d.changeVM(ctx, "unpacking", req.GetSpare(), unpackDeadline, report, func(ctx context.Context, s *session) (_ *homelabv1.VirtualMachine, err error) {
		s.progressf(ctx, "unpacking %s into VM %d", req.GetArchive(), s.id.GetVmid())
		if _, err = d.programs.Run(ctx, call, nil, report); err == nil {
			spare, err = s.ownConfig()
		}
		return nil, err
	})
	if err != nil {
		return nil, err
	}

	return d.changeVM(ctx, "attaching", req.GetIdentity(), plugDeadline, report, func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
		for _, saved := range slices.Sorted(maps.Keys(req.GetSlots())) {
			// A restore keeps the lines of disks that the archive lacks, and those name the volumes of a live VM.
			disk, _ := spare.Drive(saved)
			if parse.Owner(disk.Volid) != req.GetSpare().GetVmid() {
				return nil, errdefs.Errorf(errdefs.ErrRefused, "%s has no disk %s", req.GetArchive(), saved)
			}
			if err := s.plugDisk(ctx, req.GetSlots()[saved], disk.Volid); err != nil {
				return nil, err
			}
		}
		return &homelabv1.VirtualMachine{Vmid: req.GetSpare().GetVmid()}, nil
	})
}

func (s *session) plugDisk(ctx context.Context, slot, volid string) error {
	vmid := s.id.GetVmid()
	_, err := s.attempt(ctx, func() (*args.Call, error) {
		c, err := s.readChangeableConfig() // Proxmox unplugs no disk from a protected VM
		if err != nil {
			return nil, err
		}
		if c.Main.Keys[slot]+c.Pending.Keys[slot] != "" {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "slot %s of VM %d is in use", slot, vmid)
		}
		return new(args.AttachVolume(vmid, slot, volid+",backup=0", c.Digest)), nil
	})
	if err != nil {
		return err
	}

	c, err := s.ownConfig()
	if err != nil {
		return err
	}
	if disk, _ := c.Drive(slot); disk.Volid != volid {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d takes no disk while it runs; in Proxmox, add Disk under its Options > Hotplug", vmid)
	}
	return nil
}

// DetachArchive implements driver.Optional.
func (d *Driver) DetachArchive(ctx context.Context, req *driverv1.DetachArchiveRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	spare := req.GetSpare()
	gone := &homelabv1.VirtualMachine{Vmid: spare.GetVmid()}
	d.programs.Interrupt(spare.GetVmid(), "qm create ")

	switch c, err := d.host.Config(spare.GetVmid()); {
	case errors.Is(err, errdefs.ErrNotFound):
	case err != nil:
		return nil, err
	case !isSpare(spare, c):
		return gone, nil // somebody else has taken the VMID
	}

	if err := d.unplugDisks(ctx, req, report); err != nil {
		return nil, err
	}
	return d.changeVM(ctx, "removing", spare, 0, report, func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
		s.spare = true
		return gone, s.rollback(ctx, &driverv1.DestroyRequest{Storages: []string{req.GetStorage()}})
	})
}

// unplugDisks takes the disks of the spare VM out of the running VM. If that VM was recreated or moved, there are none.
func (d *Driver) unplugDisks(ctx context.Context, req *driverv1.DetachArchiveRequest, report driver.Report) error {
	vmid := req.GetIdentity().GetVmid()
	findSlot := func() (slot, digest string, err error) {
		c, err := d.configOf(newRecordedVM(req.GetIdentity()))
		if c == nil {
			return "", "", err
		}
		for _, keys := range []map[string]string{c.Main.Keys, c.Pending.Keys} {
			for key, value := range keys {
				volid, _, _ := strings.Cut(value, ",")
				if strings.HasPrefix(key, "scsi") && parse.Storage(volid) == req.GetStorage() && parse.Owner(volid) == req.GetSpare().GetVmid() {
					slot = max(slot, key)
				}
			}
		}
		return slot, c.Digest, nil
	}

	for last := ""; ; {
		slot, _, err := findSlot()
		switch slot {
		case "":
			return err
		case last:
			return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d has not released the disk in %s", vmid, slot)
		}
		last = slot

		_, err = d.changeVM(ctx, "detaching", req.GetIdentity(), 0, report, func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
			_, err := s.attempt(ctx, func() (*args.Call, error) {
				now, digest, err := findSlot()
				if now != slot {
					return nil, err
				}
				return new(args.Unplug(vmid, slot, digest)), nil
			})
			return nil, err
		})
		if err != nil {
			return err
		}
	}
}

// isSpare reports whether a configuration is that of a spare VM, or the stub that Proxmox writes until a backup is unpacked. The stub
// has no identity, so only the caller's record proves whose it is.
func isSpare(id *homelabv1.Identity, c *parse.Config) bool {
	isStub := c.UUID() == "" && c.Name() == "" && c.Main.Description == "" && len(c.Volumes()) == 0
	return isStub || checkOurs(id, c) == nil
}
