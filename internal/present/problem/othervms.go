package problem

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/onboot"
	"github.com/homeiac/homelab/internal/remediation"
)

// idleInstance is an unmanaged VM or container that starts with its host, and is not seen to run.
type idleInstance struct {
	vmid    int32
	name    string
	program string                 // qm or pct
	stopped *timestamppb.Timestamp // by a task; nil if none has stopped it
	// isUnsettled is true while its state is unknown, or Proxmox works on it.
	isUnsettled bool
	hasIOError  bool
}

// judgeOtherVMs adds the unmanaged VMs and containers of a host that should run, and are down. homelab never starts them.
func (j *judge) judgeOtherVMs(h *homelabv1.HostStatus) {
	o := h.GetObservation()
	if o.GetUptimeSeconds() == 0 {
		return
	}
	boot := o.GetAt().GetSeconds() - o.GetUptimeSeconds()
	idle, delays := j.findIdleInstances(h)
	isBooting := time.Duration(o.GetUptimeSeconds())*time.Second < onboot.Timeout(o, delays)

	for _, in := range idle {
		about := partSubject(h, VM, fmt.Sprint(in.vmid))
		isUnsettled := in.isUnsettled || fact.IsYes(o.GetShuttingDown())
		isNew := !j.wasKnownBefore(&Problem{Kind: OtherVMDown, Subject: about})
		if in.stopped.GetSeconds() > boot || (isUnsettled && isNew && !isBooting) {
			continue
		}

		host := h.GetName()
		p := j.add(OtherVMDown, about, remediation.OnHost(host, "to start it", in.program+" start %d", in.vmid), "%s on %s is down", in.name, host)
		p.Detail = "it starts at boot, and nobody has stopped it in Proxmox"
		p.Else = remediation.OnHost(host, "if it should stay off", in.program+" set %d --onboot 0", in.vmid)
		switch {
		case in.hasIOError:
			p.Detail = "QEMU has paused it after an I/O error"
			p.Fix = remediation.OnHost(host, "check its storage. Then", "qm resume %d", in.vmid)
		case isBooting:
			p.Severity = Info
			p.Detail = "the host has just booted, and Proxmox may still start it"
			p.Else = remediation.Fix{}
		}
		j.blame(p, j.find(host, PVENoQuorum))
	}
}

// findIdleInstances also returns the start delay of everything that starts with the host.
func (j *judge) findIdleInstances(h *homelabv1.HostStatus) (idle []idleInstance, delays []time.Duration) {
	for _, vm := range h.GetObservation().GetVms() {
		isUnderHA := vm.GetHaManaged() && !vm.GetHaIgnored()
		if !vm.GetOnboot() || vm.GetTemplate() || isUnderHA {
			continue
		}
		delays = append(delays, time.Duration(vm.GetHardware().GetStartup().GetUpSeconds())*time.Second)

		hasIOError := vm.GetQemuStatus() == "io-error"
		// For the backup of a stopped VM, Proxmox starts QEMU without the guest.
		isUnknown := vm.GetPower() == homelabv1.Power_POWER_UNSPECIFIED || vm.GetQemuStatus() == "prelaunch"
		isDown := hasIOError || vm.GetPower() == homelabv1.Power_POWER_STOPPED
		isBusy := len(vm.GetTasks()) > 0 || (vm.GetLock() != "" && !vm.GetStaleLock())
		if (isDown || isUnknown) && !j.isOurs(h, vm) {
			idle = append(idle, idleInstance{
				vmid: vm.GetVmid(), name: nameInstance("VM", vm.GetVmid(), vm.GetName()), program: "qm",
				stopped: vm.GetLastStop().GetEnded(), isUnsettled: !isDown || isBusy, hasIOError: hasIOError,
			})
		}
	}

	for _, ct := range h.GetObservation().GetOnbootContainers() {
		delays = append(delays, time.Duration(ct.GetUpSeconds())*time.Second)
		if !fact.IsYes(ct.GetRunning()) {
			idle = append(idle, idleInstance{
				vmid: ct.GetVmid(), name: nameInstance("Container", ct.GetVmid(), ct.GetName()), program: "pct",
				stopped: ct.GetStopped(), isUnsettled: ct.GetLocked() || fact.IsUnknown(ct.GetRunning()),
			})
		}
	}
	return idle, delays
}

// isOurs reports whether a VM is a guest, or has the fleet's mark. A copy of a guest has that mark too, and must not be started.
func (j *judge) isOurs(h *homelabv1.HostStatus, vm *homelabv1.VirtualMachine) bool {
	if m, err := mark.Parse(vm.GetMark()); err == nil && (m.Fleet == j.status.GetFleet() || j.status.GetFleet() == "") {
		return true
	}
	return slices.ContainsFunc(j.guestsOn[h.GetName()], func(g *controllerv1.GuestStatus) bool { return g.GetVmid() == vm.GetVmid() })
}

func nameInstance(kind string, vmid int32, name string) string {
	if name == "" {
		return fmt.Sprint(kind, " ", vmid)
	}
	return fmt.Sprintf("%s %d (%s)", kind, vmid, name)
}
