package vmconfig

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Edit returns the call for one change of a configuration, or nil if the change is already made.
type Edit func(vmid int32, c *parse.Config) *args.Call

// CloudInitEdits returns the changes that empty or fill a cloud-init drive, in their order.
func CloudInitEdits(req *driverv1.SetCloudInitRequest) []Edit {
	if req.GetEject() {
		return []Edit{ejectCloudInit(req.GetCopied()), removeEjectedFromBootOrder}
	}
	return []Edit{removeEjectedFromBootOrder, insertCloudInit(req)}
}

func ejectCloudInit(copied bool) Edit {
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
func insertCloudInit(req *driverv1.SetCloudInitRequest) Edit {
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

// AddToBootOrder puts a disk first in the boot order if it is missing there. qm removes a disk from the boot order when the disk moves
// away, and does not add it back.
func AddToBootOrder(slot string) Edit {
	return func(vmid int32, c *parse.Config) *args.Call {
		text, ordered := strings.CutPrefix(c.Main.Keys["boot"], "order=")
		order := strings.FieldsFunc(text, func(r rune) bool { return r == ';' })
		legacy := text != "" && !ordered // that format names no devices
		if slices.Contains(order, slot) || legacy {
			return nil
		}
		return new(args.SetBootOrder(vmid, append([]string{slot}, order...), c.Digest))
	}
}
