package problem

import (
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// judgeKernelLog adds the faults that a host's kernel has logged.
func (j *judge) judgeKernelLog(h *homelabv1.HostStatus) {
	for _, fault := range h.GetObservation().GetHealth().GetKernelFaults() {
		var p *Problem
		switch fault.GetKind() {
		case homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_DISK:
			p = j.addDiskErrors(h, fault.GetDevice())
		case homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_OOM:
			p = j.addOOMKill(h, fault.GetDevice())
		case homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_NIC:
			p = j.addHungNIC(h, fault.GetDevice())
		default:
			continue
		}
		p.Detail = "logged " + countWithNoun(int(fault.GetCount()), "time") + "; this warning ends 24 hours after the last time, or with a reboot"
	}
}

func (j *judge) addDiskErrors(h *homelabv1.HostStatus, device string) *Problem {
	fix := remediation.OnHost(h.GetName(), "to find the disk below it", "lsblk --inverse %s", "/dev/"+device)
	if strings.HasPrefix(device, "sd") || strings.HasPrefix(device, "nvme") {
		fix = remediation.OnHost(h.GetName(), "check the cable. To see the disk's own log", "smartctl -x %s", "/dev/"+device)
	}
	return j.add(DiskErrors, partSubject(h, Device, device), fix, "The kernel of %s reports disk errors on %s", h.GetName(), device)
}

// addOOMKill takes an empty VMID for a process of the host itself.
func (j *judge) addOOMKill(h *homelabv1.HostStatus, vmid string) *Problem {
	fix := hostCommandFix(h.GetName(), "give the VMs less memory. To see what uses it", "systemd-cgtop -m -n 1")
	if vmid == "" {
		return j.add(OOMKill, hostSubject(h), fix, "%s ran out of memory, and killed a process", h.GetName())
	}
	return j.add(OOMKill, partSubject(h, VM, vmid), fix, "%s ran out of memory, and killed a process of VMID %s", h.GetName(), vmid)
}

func (j *judge) addHungNIC(h *homelabv1.HostStatus, device string) *Problem {
	port := device
	if strings.Contains(device, ":") { // some drivers name only the PCI address
		port = "PORT"
	}
	fix := remediation.OnHost(h.GetName(), "to turn off the offloading that often causes this", "ethtool -K %s tso off gso off", port)
	return j.add(NICHangs, partSubject(h, Device, device), fix, "Network card %s of %s has hung", device, h.GetName())
}
