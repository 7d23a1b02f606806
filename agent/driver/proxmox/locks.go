package proxmox

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// classifyLock says whether a VM's lock is that of a hibernation, or has outlived its task.
func (d *Driver) classifyLock(vm *homelabv1.VirtualMachine) {
	switch {
	case vm.GetLock() == "", vm.GetHalfBuilt():
	case vm.GetLock() == parse.HibernationLock && vm.GetPower() != homelabv1.Power_POWER_RUNNING:
		vm.Hibernated = vm.GetPower() == homelabv1.Power_POWER_STOPPED
	default:
		vm.StaleLock = len(vm.GetTasks()) == 0 && !d.mayReleaseLock(vm)
	}
}

// mayReleaseLock reports whether a task may be working on a locked VM, although the VM had no task before its lock was read.
func (d *Driver) mayReleaseLock(vm *homelabv1.VirtualMachine) bool {
	if worker, err := d.programs.Worker(vm.GetVmid()); err != nil || worker.Text != "" {
		return true
	}

	// The task of a backup job with several VMs names none of them.
	tasks, err := d.host.Tasks()
	jobRuns := slices.ContainsFunc(tasks, func(t parse.UPID) bool { return t.Type == "vzdump" && len(t.VMIDs()) == 0 })
	return err != nil || (jobRuns && vm.GetLock() == parse.BackupLock)
}
