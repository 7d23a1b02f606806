package dispatch

import (
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
)

// fillStop says whether a VM gets a shutdown, and how long that may take. w is the state of the step's last check.
func (r *run) fillStop(s *homelabv1.Step, w fleet.State, req *agentv1.RunRequest) {
	host := w.Hosts[s.GetHost()]
	vm := fleet.VMOf(host, records.Guest{VMID: s.GetVmid(), UUID: s.GetUuid()})
	if hw := req.GetWant().GetHardware(); hw != nil {
		hw.Startup = vm.GetHardware().GetStartup() // somebody may have set it in Proxmox
	}
	if op := r.state.Request.Op; op != nil && op.Force {
		req.Force = true
		return
	}

	wasMute := isUnresponsive(r.VM(s), r.state.Hosts[s.GetHost()].Probes[s.GetGuest()])
	if !wasMute || !isUnresponsive(vm, host.Probes[s.GetGuest()]) {
		return
	}

	var condition assess.Condition
	if g := r.fleet.Assess(r.sp, r.state).Guest(s.GetGuest()); g != nil {
		condition = g.Condition
	}
	req.Force = forcesStop(r.state.Request.Op, condition, r.retainsDisks(s.GetGuest()))
}

// isUnresponsive reports whether a VM that was not off has answered neither through its QEMU guest agent nor through SSH.
// probe may be nil.
func isUnresponsive(vm *homelabv1.VirtualMachine, probe *homelabv1.GuestLook) bool {
	if vm == nil || vm.GetPower() == homelabv1.Power_POWER_STOPPED { // the run may start it first
		return false
	}
	if probe == nil && vm.GetPower() == homelabv1.Power_POWER_RUNNING { // the VM was not probed
		return false
	}
	return !fact.IsYes(vm.GetGuestAgent()) && !fact.IsYes(probe.GetGuestAgent()) && !fact.IsYes(probe.GetSsh())
}

// forcesStop reports whether an unresponsive VM is powered off without a shutdown. That happens if none of its disks is
// retained, or to repair the VM once its fault has lasted long enough to be proven.
func forcesStop(op *assess.Operation, c assess.Condition, retainsDisks bool) bool {
	repairs := op == nil || op.Is(assess.OpRestart, assess.OpRecreate, assess.OpUndo, assess.OpRestore, assess.OpForgetCluster)
	hangs := c.Health == assess.Unhealthy && c.Due
	return !retainsDisks || (repairs && hangs)
}

// retainsDisks reports whether any disk of a guest is left after the run.
func (r *run) retainsDisks(guest string) bool {
	destroy := r.StepOf(guest, homelabv1.Action_ACTION_DESTROY)
	return destroy == nil || action.VariantOf(destroy).OnRetainedDisk() || r.StepOf(guest, homelabv1.Action_ACTION_DETACH) != nil
}

// vipToHandOver returns the virtual IP if a step interrupts the server that has it, and the other servers keep the cluster running.
// Otherwise it returns "".
func (r *run) vipToHandOver(s *homelabv1.Step, w fleet.State) string {
	hasVIP := w.Hosts[s.GetHost()].Probes[s.GetGuest()].GetK3S().GetHoldsVip()
	stopsCluster := s.GetPausesCluster() || r.state.Request.Op.Is(assess.OpDestroy, assess.OpRestore)
	if !hasVIP || !action.Interrupts(s) || stopsCluster || r.assess(w).Cluster.Tally().Spare() < 1 {
		return ""
	}
	return r.sp.K3s.VIP.String()
}
