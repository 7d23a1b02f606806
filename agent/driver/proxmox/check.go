package proxmox

import (
	"context"
	"fmt"

	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// CheckDestroy implements driver.Optional. Destroy and MoveDisk repeat the same checks, because the
// VM may change in between.
func (d *Driver) CheckDestroy(ctx context.Context, req *driverv1.CheckDestroyRequest) error {
	if err := vmconfig.CheckIdentity(req.GetIdentity()); err != nil {
		return err
	}
	s := &session{d: d, id: req.GetIdentity(), report: discardEvent}
	c, err := s.ownConfig()
	if err != nil {
		return err
	}

	// The VM still has the disks that will be moved, so only Destroy can compare it with the plan's list of losses.
	destroy := &driverv1.DestroyRequest{Named: req.GetNamed(), Purge: req.GetPurge(), Loss: vmconfig.LossOf(s.id.GetVmid(), c)}
	if err := s.checkDestroyable(c, destroy); err != nil {
		return err
	}

	for _, slot := range req.GetMoveSlots() {
		disk, ok := c.Drive(slot)
		if !ok {
			continue // already moved to the placeholder VM
		}
		why, err := d.whyUnmovable(s.id.GetVmid(), c, disk)
		if err != nil {
			return err
		}
		if why != "" {
			return errdefs.Errorf(errdefs.ErrRefused, "disk %s of VM %d cannot be moved to a placeholder VM: %s", slot, s.id.GetVmid(), why)
		}
	}

	if err := d.checkTemplateNode(ctx, req.GetTemplate()); err != nil {
		return err
	}
	if err := s.checkStoragesActive(ctx, c); err != nil {
		return err
	}
	return s.checkZFSHolds(c, req.GetMoveSlots()...)
}

// whyUnmovable returns why a disk cannot be reassigned to another VM, or "" if it can. It checks the
// disk and its current VM, but not the target.
func (d *Driver) whyUnmovable(vmid int32, c *parse.Config, disk parse.Drive) (string, error) {
	if why := vmconfig.WhyUnmovable(vmid, c, disk); why != "" || disk.IsBorrowed(vmid) {
		return why, nil
	}

	storages, err := d.host.AllStorages()
	if err != nil {
		return "", err
	}
	for _, st := range storages {
		if st.Name == parse.Storage(disk.Volid) && !st.SupportsRename() {
			return fmt.Sprintf("storage %s, of type %s, cannot rename volumes; move the disk to another storage first: qm disk move %d %s STORAGE --delete 1",
				st.Name, st.Type, vmid, disk.Slot), nil
		}
	}
	return "", nil
}
