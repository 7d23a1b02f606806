package memorytest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// restoreDeadline is how long the real driver waits for a restore.
const restoreDeadline = 48 * time.Hour

// RestoreArchive implements driver.Optional.
func (d *hostDriver) RestoreArchive(ctx context.Context, req *driverv1.RestoreArchiveRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	vmid := req.GetIdentity().GetVmid()
	want := req.GetRestore()
	call, err := args.Restore(vmid, want)
	if err != nil {
		return nil, err
	}

	restoring := target{phase: "restoring", id: req.GetIdentity(), deadline: restoreDeadline}
	return d.changeVM(ctx, restoring, report, func(ctx context.Context, s *session) error {
		if err := s.runAfterDelay(ctx, restoreTask, call, func(t *task) error { return t.restore(vmid, want) }); err != nil {
			return err
		}

		v, err := s.host.findVM(vmid)
		if err != nil || vmconfig.IsRestoredAsPlanned(s.id, []byte(v.text), want) {
			return err
		}
		refusal := errdefs.Errorf(errdefs.ErrRefused, "%s has other settings than the plan has checked, so VM %d must not start", want.GetArchive(), vmid)
		return errors.Join(refusal, s.destroy(ctx, v, false))
	})
}

// restore does the work of qmrestore. Until its end the VM is a stub without a lock. A failure frees the new volumes and leaves the stub.
func (t *task) restore(vmid int32, want *homelabv1.VmRestore) error {
	h := t.host
	a, err := h.site.NAS.find(want.GetArchive())
	if err := cmp.Or(err, h.checkVMIDFree(vmid)); err != nil {
		return err
	}
	if want.GetMovesDisks() && want.GetStorages()[0] != LocalStorage {
		return fmt.Errorf("storage '%s' does not exist", want.GetStorages()[0])
	}

	volumes := h.allocateForRestore(vmid, a.VM)
	v := h.WriteConfig(vmid, "memory: 128\n")
	h.site.notify(Change{Kind: RestoreBegins, By: t.by, Host: h, VM: v, Archive: a, Text: fmt.Sprintf("restore %s as %d", a.ShortName(), vmid)})

	if err := t.unpack(a); err != nil {
		if t.killed {
			return err
		}
		for _, volume := range volumes {
			delete(h.Volumes, volume.ID)
		}
		return err
	}

	for slot, saved := range a.VM.Disks {
		volumes[slot].Content = saved.Content
	}
	v.config = restoredConfig(a.VM, volumes, want)
	getsOne := t.by != ByOwner && vmconfig.LacksGenerationID(v.config, runtime.GOARCH) // Proxmox itself adds none
	if getsOne || v.config.GenerationID() != "" {
		v.config.Main.Keys["vmgenid"] = h.site.newGenerationID()
	}
	v.RestoredFrom = a
	v.GuestAgent = a.VM.GuestAgent
	h.saveConfig(v)
	h.site.notify(Change{Kind: VMRestored, By: t.by, Host: h, VM: v, Archive: a, Text: fmt.Sprint("restored ", vmid)})
	return nil
}

// allocateForRestore creates the volumes of a restored VM, and returns them by slot.
func (h *Host) allocateForRestore(vmid int32, saved *VM) map[string]*Volume {
	volumes := map[string]*Volume{}
	for _, d := range saved.config.Main.Drives() {
		if d.IsCloudInit() {
			volumes[d.Slot] = h.addCloudInitVolume(vmid)
		} else if disk := saved.Disks[d.Slot]; disk != nil {
			volumes[d.Slot] = h.AllocateVolume(vmid, disk.Size)
		}
	}
	return volumes
}

func (t *task) unpack(a *Archive) error {
	if err := t.transfer(a.VM, never); err != nil {
		return err
	}
	if a.Damaged {
		return errdefs.Errorf(errdefs.ErrDamaged, "the archive is damaged: Decoding error")
	}
	return t.host.checkQuorum()
}

// restoredConfig returns a saved configuration with new volumes. The line of a disk with backup=0 becomes a part of the description.
func restoredConfig(saved *VM, volumes map[string]*Volume, want *homelabv1.VmRestore) *parse.Config {
	c := parse.VM([]byte(saved.text))
	settings := c.Main.Keys
	for _, d := range c.Main.Drives() {
		line := d.Slot + ": " + settings[d.Slot]
		if volume := volumes[d.Slot]; volume != nil {
			settings[d.Slot] = withVolume(settings[d.Slot], volume.ID)
		} else if parse.IsExcludedDrive(line) {
			c.Main.Description += "\n" + line
			delete(settings, d.Slot)
		}
	}

	if want.GetStaysOff() {
		settings["onboot"] = "0"
	}
	return c
}

// DiscardRestore implements driver.Optional.
func (d *hostDriver) DiscardRestore(ctx context.Context, req *driverv1.DiscardRestoreRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h := d.host
	id := req.GetIdentity()
	gone := &homelabv1.VirtualMachine{Vmid: id.GetVmid()}

	isTaken := false
	err := d.withSession(report, func(*session) error {
		h.interruptTasks(restoreTask, id.GetVmid())
		v := h.VMs[id.GetVmid()]
		isTaken = v != nil && !vmconfig.IsDiscardable(id, v.config)
		return nil
	})
	if err != nil || isTaken {
		return gone, err
	}

	if err := d.unplugDisks(ctx, req, report); err != nil {
		return nil, err
	}
	_, err = d.changeVM(ctx, target{phase: "removing", id: id}, report, func(ctx context.Context, s *session) error {
		s.discards = true
		return s.rollBack(ctx, &driverv1.DestroyRequest{Storages: []string{req.GetStorage()}})
	})
	return gone, err
}

// unplugDisks takes the disks of a restored VM out of the VM that they are plugged into, if that VM is still there.
func (d *hostDriver) unplugDisks(ctx context.Context, req *driverv1.DiscardRestoreRequest, report driver.Report) error {
	into := req.GetPluggedInto()
	if into == nil {
		return nil
	}

	_, err := d.changeVM(ctx, target{phase: "detaching", id: into}, report, func(ctx context.Context, s *session) error {
		v := s.host.VMs[into.GetVmid()]
		if v == nil || v.UUID != into.GetUuid() || v.Mark != into.GetMark() {
			return nil
		}

		for _, slot := range slices.Sorted(maps.Keys(v.Disks)) {
			if v.Disks[slot].owner != req.GetIdentity().GetVmid() {
				continue
			}
			if err := s.applyEdit(ctx, func(vmid int32, c *parse.Config) *args.Call { return new(args.Unplug(vmid, slot, c.Digest)) }); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}
