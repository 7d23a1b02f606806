package proxmox

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// SetCloudInit implements driver.Optional. A change of the medium works on every bus, and needs no hotplug.
func (d *Driver) SetCloudInit(ctx context.Context, req *driverv1.SetCloudInitRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	edits := []configEdit{removeEjectedFromBootOrder, insertCloudInit(req)}
	if req.GetEject() {
		edits = []configEdit{ejectCloudInit(req.GetCopied()), removeEjectedFromBootOrder}
	}
	return d.changeAndReadVM(ctx, "updating", req, report, func(ctx context.Context, s *session) error {
		for _, e := range edits {
			if err := s.applyEdit(ctx, e); err != nil {
				return err
			}
		}
		return nil
	})
}

// configEdit returns the call for one change of a configuration, or nil if the change is already made.
type configEdit func(vmid int32, c *parse.Config) *args.Call

// applyEdit makes a change, and checks that the configuration has it.
func (s *session) applyEdit(ctx context.Context, change configEdit) error {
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

func ejectCloudInit(copied bool) configEdit {
	eject := args.EjectCloudInit
	if copied {
		eject = args.EjectCopiedCloudInit
	}
	return func(vmid int32, c *parse.Config) *args.Call {
		for _, d := range c.Main.Drives() {
			if d.IsCloudInit() {
				return new(eject(vmid, d.Slot, c.Digest))
			}
		}
		return nil
	}
}

// removeEjectedFromBootOrder takes the empty drive out of the boot order, to which Proxmox appends every new CD.
func removeEjectedFromBootOrder(vmid int32, c *parse.Config) *args.Call {
	order := strings.TrimPrefix(c.AtNextStart().Main.Keys["boot"], "order=")
	before, appended := strings.CutSuffix(order, ";"+c.EjectedCloudInit())
	if !appended {
		return nil
	}
	return new(args.SetBootOrder(vmid, strings.Split(before, ";"), c.Digest))
}

// insertCloudInit fills the empty drive. If the owner has removed that drive or put an ISO file into it, it adds another.
func insertCloudInit(req *driverv1.SetCloudInitRequest) configEdit {
	return func(vmid int32, c *parse.Config) *args.Call {
		if cloudInitState(c) == homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_INSERTED {
			return nil
		}

		taken := slices.Clone(req.GetReservedSlots())
		for _, d := range slices.Concat(c.Main.Drives(), c.AtNextStart().Main.Drives()) {
			taken = append(taken, d.Slot)
		}
		slot := cmp.Or(c.EjectedCloudInit(), args.LastFreeSCSISlot(taken))

		system, _ := c.Drive(diskslot.System)
		return new(args.InsertCloudInit(vmid, slot, cmp.Or(parse.Storage(system.Volid), req.GetStorage()), c.Digest))
	}
}

// cloudInitState returns the state of the cloud-init drive at the VM's next start.
func cloudInitState(c *parse.Config) homelabv1.CloudInitDrive {
	switch drives := c.AtNextStart().Main.Drives(); {
	case slices.ContainsFunc(drives, parse.Drive.IsCloudInit):
		return homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_INSERTED
	case slices.ContainsFunc(drives, parse.Drive.IsCopiedCloudInit):
		return homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_COPIED
	case c.EjectedCloudInit() != "":
		return homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_EJECTED
	}
	return homelabv1.CloudInitDrive_CLOUD_INIT_DRIVE_ABSENT
}
