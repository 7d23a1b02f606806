package assess

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// CheckVMChange returns why a VM must not be changed now: it is protected, or Proxmox is working on it.
func (st *State) CheckVMChange(host string, vm *homelabv1.VirtualMachine) blocker.Reason {
	if reason := st.CheckProtection(host, vm.GetVmid(), vm); reason.Blocks() {
		return reason
	}
	return checkLockAndTasks(host, vm, vm.GetTasks())
}

// CheckProtection refuses a VM that a user has protected from changes by homelab. vm is nil if only its VMID is in use.
func (st *State) CheckProtection(host string, vmid int32, vm *homelabv1.VirtualMachine) blocker.Reason {
	keepsVM := st.Desired.Operation.Is(OpStop, OpStart, OpRestart, OpDrain, OpUndrain, OpUpdate, OpDownload, OpHostUpdate, OpHealthCheck)
	if vm.GetHaIgnored() && !keepsVM {
		return blocker.Refused(fmt.Sprintf("VM %d is a Proxmox HA resource (in the state ignored)", vmid)).With(
			remediation.OnHost(host, "to allow changes", "ha-manager remove vm:%d", vmid))
	}
	return st.CheckPowerProtection(host, vmid, vm)
}

// CheckPowerProtection is CheckProtection for a start or a stop. For those, Proxmox treats a VM that HA ignores like any other VM.
func (st *State) CheckPowerProtection(host string, vmid int32, vm *homelabv1.VirtualMachine) blocker.Reason {
	switch {
	case st.Protected(vmid):
		return blocker.Refused(fmt.Sprintf("VM %d is in %s", vmid, st.ProtectList(vmid))).With(remediation.Edit("protect", "", "to allow changes, remove the VMID from that list"))
	case UnderHA(vm):
		return blocker.Refused(fmt.Sprintf("VM %d is managed by Proxmox HA", vmid)).With(remediation.OnHost(host, "leave it to HA; or, to remove it from HA", "ha-manager remove vm:%d", vmid))
	case vm.GetProtection():
		return blocker.Refused(fmt.Sprintf("VM %d has Proxmox's protection flag set", vmid)).With(remediation.OnHost(host, "to allow changes", "qm set %d --protection 0", vmid))
	}
	return blocker.Reason{}
}

func checkRunningTask(vm *homelabv1.VirtualMachine, tasks []string) blocker.Reason {
	if len(tasks) == 0 {
		return blocker.Reason{}
	}
	return blocker.Busy(fmt.Sprintf("VM %d has a task running: %s", vm.GetVmid(), tasks[0]))
}

// TasksBesidesStart returns the tasks that work on a VM, and do not start it.
func TasksBesidesStart(vm *homelabv1.VirtualMachine) []string {
	return xslices.Without(workingTasks(vm), func(task string) bool { return strings.Contains(task, ":qmstart:") })
}

// workingTasks leaves out a backup that has not locked the VM. Such a task can wait for another backup on its host for a day.
func workingTasks(vm *homelabv1.VirtualMachine) []string {
	return xslices.Without(vm.GetTasks(), func(task string) bool {
		return vm.GetLock() == "" && strings.Contains(task, ":"+parse.BackupTask+":")
	})
}

// CheckRollback is CheckVMChange for the VM that an interrupted creation or destruction has left. That VM's lock is our own.
func (st *State) CheckRollback(open *Intent) blocker.Reason {
	vmid := open.Intent.GetIdentity().GetVmid()
	vm := open.Host.VMs[vmid]
	if reason := st.CheckProtection(open.Host.Name, vmid, vm); reason.Blocks() {
		return reason
	}
	return checkRunningTask(vm, vm.GetTasks())
}

// UnderHA reports whether HA starts and stops a VM.
func UnderHA(vm *homelabv1.VirtualMachine) bool { return vm.GetHaManaged() && !vm.GetHaIgnored() }
