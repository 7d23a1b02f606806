package memorytest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// MoveDisk implements driver.Optional. A move here happens as a whole or not at all. The real driver gets that result with a record.
func (d *hostDriver) MoveDisk(ctx context.Context, req *driverv1.MoveDiskRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	if err := vmconfig.CheckMoveRequest(req); err != nil {
		return nil, err
	}

	both := target{phase: "moving", id: req.GetTo(), other: req.GetFrom(), deadline: req.GetDeadline().AsDuration()}
	return d.changeVM(ctx, both, report, func(ctx context.Context, s *session) error {
		if err := s.moveDisk(ctx, req.GetFrom(), req.GetSlot()); err != nil || !req.GetBoots() {
			return err
		}
		return s.applyEdit(ctx, vmconfig.AddToBootOrder(req.GetSlot()))
	})
}

// moveDisk moves a disk to the session's VM, unless that has it already.
func (s *session) moveDisk(ctx context.Context, source *homelabv1.Identity, slot string) error {
	if err := s.awaitIdle(ctx, source.GetVmid()); err != nil {
		return err
	}
	to, err := s.findOwnVM(s.id)
	if err != nil {
		return err
	}
	from, err := s.findOwnVM(source)
	if ignoreNotFound(err) != nil {
		return err
	}

	toSlot := vmconfig.TargetSlot(slot, to.config)
	hasLeft := from == nil || from.Disks[slot] == nil
	switch {
	case hasLeft && (to.Disks[toSlot] != nil || parse.IsUnusedSlot(slot)):
		return nil
	case hasLeft:
		return cmp.Or(err, errdefs.Errorf(errdefs.ErrNotFound, "neither VM %d nor VM %d has a disk %s", source.GetVmid(), to.VMID, slot))
	}
	if err := cmp.Or(vmconfig.CheckUnprotected(from.VMID, from.config), vmconfig.CheckUnprotected(to.VMID, to.config)); err != nil {
		return err
	}
	if why := whyUnmovable(from, to, slot, toSlot); why != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "cannot move disk %s of VM %d to VM %d: %s", slot, from.VMID, to.VMID, why)
	}

	call := args.MoveDisk(from.VMID, slot, from.config.Digest, to.VMID, toSlot, to.config.Digest)
	return s.runWithQuorum(ctx, moveTask, call, func(*task) error {
		s.host.reassignDisk(from, to, slot, toSlot)
		return nil
	})
}

func whyUnmovable(from, to *VM, slot, toSlot string) string {
	for _, v := range []*VM{from, to} {
		if v.State != Stopped {
			return fmt.Sprintf("VM %d runs; stop it first", v.VMID)
		}
	}
	if to.config.AtNextStart().Main.Keys[toSlot] != "" {
		return "both VMs have a disk in that slot"
	}
	disk, _ := from.config.Drive(slot)
	return vmconfig.WhyUnmovable(from.VMID, from.config, disk)
}

// reassignDisk renames a volume for another VM, and takes its slot out of the boot order of the first.
func (h *Host) reassignDisk(from, to *VM, slot, toSlot string) {
	disk := from.Disks[slot]
	h.renameVolume(disk, h.nextVolumeID(to.VMID, parse.BaseVolume(disk.ID), path.Ext(disk.ID)))

	settings := from.config.Main.Keys
	to.config.Main.Keys[toSlot] = withVolume(settings[slot], disk.ID)
	delete(settings, slot)
	if order, isOrdered := strings.CutPrefix(settings["boot"], "order="); isOrdered {
		others := slices.DeleteFunc(strings.Split(order, ";"), func(device string) bool { return device == slot })
		settings["boot"] = "order=" + strings.Join(others, ";")
	}

	h.saveConfig(from)
	h.saveConfig(to)
	h.notifyVM(VMChanged, ByProduct, from, "take "+slot+" from")
	h.notifyVM(VMChanged, ByProduct, to, "give "+toSlot+" to")
}

// Migrate implements driver.Optional.
func (d *hostDriver) Migrate(ctx context.Context, req *driverv1.MigrateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, targetOf("migrating", req), report, func(ctx context.Context, s *session) error {
		destination := req.GetDestination()
		call, err := args.Migrate(s.id.GetVmid(), destination)
		if err != nil {
			return err
		}
		for _, slot := range destination.GetUnlink() {
			if err := s.unlinkClone(ctx, slot); err != nil {
				return fmt.Errorf("cannot convert disk %s from a linked clone to a full copy: %w", slot, err)
			}
		}

		v, err := s.awaitOwnVM(ctx)
		if err != nil {
			return ignoreNotFound(err)
		}
		return s.runAfterDelay(ctx, migrateTask, call, func(t *task) error {
			nodes := s.host.cluster.hosts
			i := slices.IndexFunc(nodes, func(node *Host) bool { return node.Name == destination.GetNode() })
			if i < 0 {
				return fmt.Errorf("no such cluster node '%s'", destination.GetNode())
			}
			return t.migrate(v, nodes[i])
		})
	})
}

// unlinkClone turns the linked clone in a slot into a full copy.
func (s *session) unlinkClone(ctx context.Context, slot string) error {
	h := s.host
	v, err := s.awaitChangeableVM(ctx)
	if err != nil {
		return ignoreNotFound(err)
	}
	disk := v.Disks[slot]
	if disk == nil || parse.Base(disk.ID) == "" {
		return nil
	}

	return s.runWithQuorum(ctx, moveTask, args.MoveToRaw(v.VMID, slot, LocalStorage, v.config.Digest), func(*task) error {
		old := disk.ID
		h.renameVolume(disk, h.nextVolumeID(v.VMID, "", ".raw"))
		h.WriteConfig(v.VMID, strings.ReplaceAll(v.text, old, disk.ID))
		h.notifyVM(VMChanged, ByProduct, v, "unlink "+slot+" of")
		return nil
	})
}

// checkMigratable returns Proxmox's refusal of a migration.
func (h *Host) checkMigratable(v *VM, to *Host) error {
	switch {
	case to == h:
		return errors.New("target is local node")
	case to.cluster != h.cluster:
		return fmt.Errorf("no such cluster node '%s'", to.Name)
	case !to.On:
		return fmt.Errorf("target node '%s' is not online", to.Name)
	}

	for _, id := range v.volids {
		if parse.Base(id) != "" || h.Volumes[id] == nil || h.isReferenced(id, v) {
			return fmt.Errorf("can't migrate local disk '%s'", id)
		}
	}
	return cmp.Or(h.checkQuorum(), v.checkUnlocked())
}

// migrate moves a VM with its volumes to another node. If its own host dies meanwhile, the VM keeps its lock.
func (t *task) migrate(v *VM, to *Host) error {
	h := t.host
	if err := h.checkMigratable(v, to); err != nil {
		return err
	}

	h.setLock(v, "migrate")
	state := v.State
	boot := to.boots
	hasFailed := func() bool { return !to.HasQuorum() || to.boots != boot || v.State != state }
	err := t.awaitAtMost(h.site.Timing.copyTime(v), hasFailed)
	if t.killed {
		return err
	}
	h.setLock(v, "")
	if err != nil || hasFailed() {
		return cmp.Or(err, errors.New("migration aborted"))
	}

	h.handOver(v, to)
	h.site.notify(Change{Kind: VMMigrated, By: t.by, Host: to, VM: v, Text: fmt.Sprintf("migrate %d to %s", v.VMID, to.Name)})
	return nil
}

// handOver gives a VM and its volumes to another node. A volume keeps its name unless that is taken there.
func (h *Host) handOver(v *VM, to *Host) {
	var renamed []string
	for _, id := range v.volids {
		volume := h.Volumes[id]
		delete(h.Volumes, id)
		newID := id
		if to.Volumes[id] != nil && id != cloudInitVolumeID(v.VMID) {
			newID = to.nextVolumeID(v.VMID, "", path.Ext(id))
		}
		to.storeVolume(volume, newID)
		renamed = append(renamed, id, newID)
	}

	delete(h.VMs, v.VMID)
	to.VMs[v.VMID] = v
	to.WriteConfig(v.VMID, strings.NewReplacer(renamed...).Replace(v.text))
	if v.State != Stopped {
		v.processStarted = time.Now()
		to.recordInstantTask(startTask, v.VMID, nil)
	}
}
