package memorytest

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Destroy implements driver.Driver.
func (d *hostDriver) Destroy(ctx context.Context, req *driverv1.DestroyRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, targetOf("destroying", req), report, func(ctx context.Context, s *session) error {
		s.clones = req.GetClonedFrom() != nil
		if req.GetHalfBuilt() {
			return s.rollBack(ctx, req)
		}

		v, err := s.awaitOwnVM(ctx)
		if err != nil {
			return ignoreNotFound(err)
		}
		if v.State != Stopped {
			return vmconfig.DestroyRefusal(v.VMID, v.config, "the VM still runs; stop it first")
		}
		if err := s.checkDestroyable(v, req); err != nil {
			return err
		}
		return s.destroy(ctx, v, req.GetPurge())
	})
}

// CheckDestroy implements driver.Optional.
func (d *hostDriver) CheckDestroy(_ context.Context, req *driverv1.CheckDestroyRequest) error {
	if err := vmconfig.CheckIdentity(req.GetIdentity()); err != nil {
		return err
	}

	return d.withSession(discardEvent, func(s *session) error {
		s.id = req.GetIdentity()
		v, err := s.findOwnVM(s.id)
		if err != nil {
			return err
		}
		destroy := &driverv1.DestroyRequest{Named: req.GetNamed(), Purge: req.GetPurge(), Loss: vmconfig.LossOf(v.VMID, v.config)}
		if err := s.checkDestroyable(v, destroy); err != nil {
			return err
		}

		for _, slot := range req.GetMoveSlots() {
			disk, exists := v.config.Drive(slot)
			if why := vmconfig.WhyUnmovable(v.VMID, v.config, disk); exists && why != "" {
				return errdefs.Errorf(errdefs.ErrRefused, "disk %s of VM %d cannot be moved to a placeholder VM: %s", slot, v.VMID, why)
			}
		}
		return nil
	})
}

func (s *session) checkDestroyable(v *VM, req *driverv1.DestroyRequest) error {
	h := s.host
	if err := vmconfig.CheckDestroyable(s.id, v.config, req, h.listLinkedClones(v)); err != nil {
		return err
	}

	for _, id := range v.volids {
		switch owner := parse.Owner(id); {
		case owner != 0 && parse.Storage(id) != LocalStorage:
			return vmconfig.DestroyRefusal(v.VMID, v.config, "its storage %s does not exist on this host", parse.Storage(id))
		case owner == v.VMID && h.isReferenced(id, v):
			return vmconfig.DestroyRefusal(v.VMID, v.config, "another VM or container also uses its volume %s", id)
		}
	}
	return nil
}

// destroy runs qm destroy, which removes the volumes first, and empties the configuration before it removes that.
func (s *session) destroy(ctx context.Context, v *VM, purge bool) error {
	h := s.host
	return s.runWithQuorum(ctx, destroyTask, args.Destroy(v.VMID, purge), func(t *task) error {
		if err := t.pass(VolumesLeft); err != nil {
			h.RemoveConfig(v.VMID)
			return err
		}
		if err := t.pass(HalfDestroyed); err != nil {
			h.freeVolumesOf(v)
			h.WriteConfig(v.VMID, "lock: destroyed\n")
			return err
		}

		h.destroy(v, ByProduct, purge)
		return nil
	})
}

// rollBack removes a half-built VM, and the volumes of its VMID that are new and that no configuration references.
func (s *session) rollBack(ctx context.Context, req *driverv1.DestroyRequest) error {
	h := s.host
	vmid := s.id.GetVmid()
	if err := s.awaitIdle(ctx); err != nil {
		return err
	}
	if err := s.checkRemovable(req); err != nil {
		return err
	}

	covers := func(storage string) bool {
		return len(req.GetStorages()) == 0 || slices.Contains(req.GetStorages(), storage)
	}
	for storage, why := range h.Unlisted {
		if covers(storage) {
			return errdefs.Errorf(errdefs.ErrRefused, "cannot roll back incomplete VM %d until all its volumes can be listed: %s", vmid, why)
		}
	}

	if v := h.VMs[vmid]; v != nil {
		if err := s.destroy(ctx, v, false); err != nil {
			return err
		}
	}

	for _, volume := range h.VolumesOf(vmid) {
		if !covers(LocalStorage) || !vmconfig.IsFreedByRollback(volume.ID, req) || h.isReferenced(volume.ID, nil) {
			continue
		}
		err := s.runAfterDelay(ctx, storageTask, args.FreeVolume(volume.ID, vmid), func(*task) error {
			delete(h.Volumes, volume.ID)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkRemovable refuses the rollback of a complete VM, of another guest's VMID, and of a VM with a volume that must stay.
func (s *session) checkRemovable(req *driverv1.DestroyRequest) error {
	h := s.host
	vmid := s.id.GetVmid()
	if who := h.describeOtherGuest(vmid); who != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "VMID %d is taken by %s: its volumes are not freed", vmid, who)
	}

	switch v := h.VMs[vmid]; {
	case v == nil:
		return nil
	case !s.isHalfBuilt(v):
		return vmconfig.RollbackRefusal(s.id, v.config)
	case v.State != Stopped:
		return vmconfig.DestroyRefusal(vmid, v.config, "the VM is incomplete, but still runs; stop it first")
	default:
		return vmconfig.CheckRemovable(vmid, v.config, req, func(id string) bool { return h.isReferenced(id, v) })
	}
}
