package plantest

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// System is the operating system of a guest or a host.
type System struct {
	Updates           int32
	Kernel            bool // one of the updates is a kernel
	NeedsReboot       bool
	FailingRepository bool
	Boots             int
}

func (sys *System) packages() *homelabv1.Packages {
	pk := &homelabv1.Packages{Known: factOf(!sys.FailingRepository, "a repository answers 401"), Manager: "apt", Updates: sys.Updates, RunningKernel: "6.8"}
	if sys.Kernel {
		pk.Kernel = "6.14"
	}
	if sys.NeedsReboot {
		pk.RebootNeeded = "another kernel is installed"
		pk.NextKernel = "6.14"
	}
	return pk
}

func (sys *System) boot() {
	sys.Boots++
	sys.NeedsReboot = false
}

func (w *World) installPackages(s *homelabv1.Step, sys *System) {
	if sys.FailingRepository {
		w.recordViolation("step %s installs although a repository fails", s.GetId())
	}
	sys.Updates, sys.Kernel, sys.NeedsReboot = 0, false, sys.NeedsReboot || sys.Kernel
}

func (h *Host) bootID() string { return fmt.Sprint("boot-", h.Boots) }

// runHostStep runs a step that updates or reboots a host. After a reboot the host is off, until PowerOn.
func (w *World) runHostStep(h *Host, s *homelabv1.Step, how Outcome) {
	switch a := s.GetAction(); {
	case how == Fails, a == homelabv1.Action_ACTION_HOST_DOWNLOAD:
		return
	case h.Ceph:
		w.recordViolation("step %s changes a host with Ceph", s.GetId())
	case a == homelabv1.Action_ACTION_HOST_INSTALL:
		w.installPackages(s, &h.System)
	case s.GetBootId() != h.bootID():
		w.recordViolation("step %s ends another boot than the present one", s.GetId())
	default:
		w.rebootHost(h, s)
	}
}

func (w *World) rebootHost(h *Host, s *homelabv1.Step) {
	_, _, before := w.Quorum()
	for _, vm := range h.VMs {
		if w.Spec.Guests[vm.Guest] != nil && vm.Power != homelabv1.Power_POWER_STOPPED {
			w.recordViolation("step %s reboots the host under %s", s.GetId(), vm.Guest)
		}
		vm.ShutDown()
	}
	h.Off = true
	if _, _, after := w.Quorum(); before && !after && !w.pauses {
		w.recordViolation("step %s costs the quorum", s.GetId())
	}
}

// Inspect returns what the agents report when they are asked about all machines.
func (w *World) Inspect(hostPackages bool) assess.Inspection {
	found := assess.Inspection{Guests: map[string]*homelabv1.Packages{}, Hosts: map[string]*homelabv1.HostInspection{}}
	for name := range w.Spec.Guests {
		found.Guests[name] = &homelabv1.Packages{Known: Unknown("it does not answer")}
	}

	for name, h := range w.Hosts {
		if h.Off || h.AgentGone {
			continue
		}
		found.Hosts[name] = &homelabv1.HostInspection{}
		if hostPackages {
			found.Hosts[name].Packages = h.packages()
		}
		if h.Ceph {
			found.Hosts[name].CephServices = []string{"osd.1"}
		}

		for _, vm := range h.VMs {
			if w.Spec.Guests[vm.Guest] != nil && vm.answers() {
				found.Guests[vm.Guest] = vm.packages()
			}
		}
	}
	return found
}

func (vm *VM) answers() bool {
	return vm.Power == homelabv1.Power_POWER_RUNNING && vm.Booted && !vm.Unreachable
}
