package assess

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// CheckLockAndTasks returns a reason that names the lock of the guest's VM, or else the first of the given tasks.
func (g *Guest) CheckLockAndTasks(tasks []string) blocker.Reason {
	return checkLockAndTasks(g.Want.Host, g.VM, tasks)
}

// CheckWakeable is CheckLockAndTasks for a start that a user has requested, which also resumes a hibernated VM.
func (g *Guest) CheckWakeable() blocker.Reason {
	if g.VM.GetHibernated() {
		return checkRunningTask(g.VM, TasksBesidesStart(g.VM))
	}
	return g.CheckLockAndTasks(TasksBesidesStart(g.VM))
}

// IsStoppedInBackup reports whether Proxmox has started QEMU only to back up the guest's VM. Such a VM can be started despite its lock.
func (g *Guest) IsStoppedInBackup() bool {
	return g.VM.GetPower() == homelabv1.Power_POWER_STOPPED && g.VM.GetQemuStatus() == parse.Prelaunch
}

func checkLockAndTasks(host string, vm *homelabv1.VirtualMachine, tasks []string) blocker.Reason {
	locked := fmt.Sprintf("VM %d is locked (%s)", vm.GetVmid(), vm.GetLock())
	switch {
	case vm.GetLock() == "":
		return checkRunningTask(vm, tasks)
	case vm.GetStaleLock():
		return blocker.Busy(locked + ", but no task is running").With(unlockFix(host, vm))
	case vm.GetLock() == parse.HibernationLock:
		return blocker.Busy(locked).With(remediation.OnHost(host, "to wake the hibernated VM", "qm start %d", vm.GetVmid()))
	}
	return blocker.Busy(locked)
}

// unlockFix returns the fix for a stale lock. Some locks keep a VM from starting with half-written disks, with outdated memory,
// or on two hosts, so removing the lock is not enough.
func unlockFix(host string, vm *homelabv1.VirtualMachine) remediation.Fix {
	vmid := vm.GetVmid()
	switch vm.GetLock() {
	case "create":
		return remediation.OnHost(host, "the disks may be incomplete, so repeat the restore", "qm unlock %d; qmrestore ARCHIVE %[1]d --force 1", vmid)
	case "rollback":
		return remediation.OnHost(host, "the disks may be inconsistent, so repeat the rollback", "qm unlock %d; qm rollback %[1]d SNAPSHOT", vmid)
	case "migrate":
		return remediation.Manual("check that the migration has ended, that no other host runs the VM, and that all its disks are on " + host).
			FollowedBy(remediation.OnHost(host, "only then", "qm unlock %d", vmid))
	case "suspending", parse.HibernationLock:
		return remediation.OnHost(host, "to discard the unfinished hibernation", "qm unlock %d; qm set %[1]d --delete vmstate", vmid)
	}
	return remediation.OnHost(host, "to remove the lock", "qm unlock %d", vmid)
}
