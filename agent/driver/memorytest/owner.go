package memorytest

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// The methods in this file are what an owner does in Proxmox. Each returns an error where Proxmox would refuse.

// CreateVM creates a stopped VM without an ownership marker. If hw has no system disk, the VM gets only its name and its uuid.
func (h *Host) CreateVM(vmid int32, uuid string, hw *homelabv1.Hardware) (*VM, error) {
	if err := h.checkVMIDFree(vmid); err != nil {
		return nil, err
	}

	options := map[string]string{"name": hw.GetName(), "smbios1": "uuid=" + uuid}
	if system := hw.GetSystemDisk(); system != nil {
		req := &driverv1.CreateRequest{Identity: &homelabv1.Identity{Vmid: vmid, Uuid: uuid}, Hardware: hw}
		allocation := fmt.Sprintf("%s:%d", system.GetStorage(), max(system.GetSizeBytes()>>30, 1))
		maps.Copy(options, args.Configure(req, allocation, "").Values())
	}

	v := h.WriteConfig(vmid, "")
	if err := h.setOptions(v, options); err != nil {
		h.RemoveConfig(vmid)
		return nil, err
	}
	h.recordInstantTask(createTask, vmid, nil)
	h.notifyVM(VMCreated, ByOwner, v, "create")
	return v, nil
}

// SetVM changes settings as qm set does. An empty value removes its setting. The setting lock can be changed on a locked VM.
func (h *Host) SetVM(v *VM, options map[string]string) error {
	if err := cmp.Or(h.checkIdle(v), h.checkQuorum()); err != nil {
		return err
	}
	if _, setsLock := options["lock"]; !setsLock && v.Lock != "" {
		return v.checkUnlocked()
	}

	if err := h.setOptions(v, options); err != nil {
		return err
	}
	h.notifyVM(VMChanged, ByOwner, v, "set")
	return nil
}

// StartVM starts a VM, or resumes a paused one.
func (h *Host) StartVM(v *VM) error {
	if err := h.checkPresent(v); err != nil {
		return err
	}
	switch {
	case v.Template:
		return errors.New("you can't start a vm if it's a template")
	case v.State == Running:
		return fmt.Errorf("VM %d already running", v.VMID)
	case !v.isOpenForBackup():
		if err := h.checkIdle(v); err != nil {
			return err
		}
	}

	err := h.start(v, ByOwner)
	h.recordInstantTask(startTask, v.VMID, err)
	return err
}

// StopVM shuts a VM down at once.
func (h *Host) StopVM(v *VM) error {
	if err := cmp.Or(h.checkIdle(v), v.checkUnlocked()); err != nil {
		return err
	}
	h.recordInstantTask(shutdownTask, v.VMID, nil)
	h.stop(v, ByOwner, "shut down")
	return nil
}

// PauseVM pauses a running VM.
func (h *Host) PauseVM(v *VM) error {
	if err := cmp.Or(h.checkIdle(v), v.checkUnlocked()); err != nil {
		return err
	}
	if v.State != Running {
		return fmt.Errorf("VM %d not running", v.VMID)
	}
	v.State = Paused
	h.notifyVM(VMChanged, ByOwner, v, "pause")
	return nil
}

// CrashVM kills the VM's process. No task shows why the VM has stopped, and a backup of it fails.
func (h *Host) CrashVM(v *VM) { h.stop(v, ByHost, "crash") }

// DestroyVM destroys a stopped VM with its volumes. The VMID stays in the backup jobs.
func (h *Host) DestroyVM(v *VM) error {
	if err := cmp.Or(h.checkIdle(v), h.checkQuorum(), v.checkUnlocked()); err != nil {
		return err
	}
	switch {
	case v.State != Stopped:
		return fmt.Errorf("VM %d is running - destroy failed", v.VMID)
	case v.config.Protection():
		return fmt.Errorf("can't remove VM %d - protection mode enabled", v.VMID)
	case len(h.listLinkedClones(v)) > 0:
		return errors.New("base volume is still in use by linked cloned")
	}

	h.recordInstantTask(destroyTask, v.VMID, nil)
	h.destroy(v, ByOwner, false)
	return nil
}

// BackUpVM starts a backup to the NAS in the background. The backup has Proxmox's default notes, and prunes nothing.
func (h *Host) BackUpVM(v *VM) error {
	if err := cmp.Or(h.checkPresent(v), v.checkUnlocked()); err != nil {
		return err
	}
	b := backup{vmids: []int32{v.VMID}, storage: NASStorage, notesTemplate: "{{guestname}}", retention: backupjob.KeepAll}
	h.beginTask(backupTask, ByOwner, v.VMID).start(b.run)
	return nil
}

// RestoreVM starts qmrestore in the background.
func (h *Host) RestoreVM(volid string, vmid int32) {
	h.beginTask(restoreTask, ByOwner, vmid).start(func(t *task) error { return t.restore(vmid, &homelabv1.VmRestore{Archive: volid}) })
}

// MigrateVM starts a migration in the background. A running VM keeps running.
func (h *Host) MigrateVM(v *VM, to *Host) error {
	if err := cmp.Or(h.checkIdle(v), h.checkMigratable(v, to)); err != nil {
		return err
	}
	h.beginTask(migrateTask, ByOwner, v.VMID).start(func(t *task) error { return t.migrate(v, to) })
	return nil
}

func (h *Host) checkPresent(v *VM) error {
	switch {
	case !h.On:
		return fmt.Errorf("host %s is off", h.Name)
	case h.VMs[v.VMID] != v:
		return fmt.Errorf("unable to find configuration file for VM %d on node '%s'", v.VMID, h.Name)
	}
	return nil
}

// checkIdle refuses a VM that is not on this host, or on which a task works.
func (h *Host) checkIdle(v *VM) error {
	if h.hasTaskBesidesBackup(v.VMID) {
		return lockFileError(v.VMID)
	}
	return h.checkPresent(v)
}
