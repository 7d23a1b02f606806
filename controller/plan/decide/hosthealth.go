package decide

import (
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// warnOfFaultyDisks warns before the reboot of a host with a degraded pool or a failing disk. Neither blocks the reboot, because
// the repair needs a shutdown, and security updates must not wait for it.
func warnOfFaultyDisks(p *planner, h *inventory.Host) {
	var faults []string
	for _, pool := range h.Obs.GetHealth().GetPools() {
		if pool.GetDegraded() {
			faults = append(faults, pool.GetName()+" is degraded or has errors")
		}
	}
	for _, disk := range h.Obs.GetHealth().GetDisks() {
		if disk.GetFailed() || disk.GetPendingSectors() > 0 {
			faults = append(faults, "disk "+disk.GetDevice()+" is failing")
		}
	}

	if len(faults) > 0 {
		p.noteHost(h.Name, blocker.Warning("a faulty disk may not come back after the reboot: "+strings.Join(faults, ", ")))
	}
}

// checkDiskErrors returns why a guest is recreated only by name. The VM may not be at fault, and its new disk could be written to the failing device.
func checkDiskErrors(g *assess.Guest) blocker.Reason {
	for _, fault := range g.Host.Obs.GetHealth().GetKernelFaults() {
		if fault.GetKind() == homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_DISK {
			text := "the kernel of " + g.Host.Name + " reports disk errors on " + fault.GetDevice() + ", which a new VM would not fix"
			return blocker.Refused(text).With(remediation.Recreate.To("to recreate the guest anyway", g.Name))
		}
	}
	return blocker.Reason{}
}
