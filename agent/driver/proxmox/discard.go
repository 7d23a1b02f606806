package proxmox

import (
	"context"
	"errors"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// DiscardRestore implements driver.Optional.
func (d *Driver) DiscardRestore(ctx context.Context, req *driverv1.DiscardRestoreRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	id := req.GetIdentity()
	gone := &homelabv1.VirtualMachine{Vmid: id.GetVmid()}
	d.programs.Interrupt(id.GetVmid(), "qm create ")

	switch c, err := d.host.Config(id.GetVmid()); {
	case errors.Is(err, errdefs.ErrNotFound):
	case err != nil:
		return nil, err
	case !vmconfig.IsDiscardable(id, c):
		return gone, nil // somebody else has taken the VMID
	}

	if req.GetPluggedInto() != nil {
		if err := d.unplugDisks(ctx, req, report); err != nil {
			return nil, err
		}
	}
	return d.changeVM(ctx, "removing", id, 0, report, func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
		s.discards = true
		return gone, s.rollback(ctx, &driverv1.DestroyRequest{Storages: []string{req.GetStorage()}})
	})
}

// unplugDisks takes the disks of the VM out of the one that they are plugged into. If that VM was recreated or moved, there are none.
func (d *Driver) unplugDisks(ctx context.Context, req *driverv1.DiscardRestoreRequest, report driver.Report) error {
	vmid := req.GetPluggedInto().GetVmid()
	findSlot := func() (slot, digest string, err error) {
		c, err := d.configOf(newRecordedVM(req.GetPluggedInto()))
		if c == nil {
			return "", "", err
		}
		for _, keys := range []map[string]string{c.Main.Keys, c.Pending.Keys} {
			for key, value := range keys {
				volid, _, _ := strings.Cut(value, ",")
				if strings.HasPrefix(key, "scsi") && parse.Storage(volid) == req.GetStorage() && parse.Owner(volid) == req.GetIdentity().GetVmid() {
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

		_, err = d.changeVM(ctx, "detaching", req.GetPluggedInto(), 0, report, func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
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
