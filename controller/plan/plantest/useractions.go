package plantest

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// CutPower switches everything off at once.
func (w *World) CutPower() {
	for _, h := range w.Hosts {
		h.Off = true
		for _, vm := range h.VMs {
			vm.Power = homelabv1.Power_POWER_STOPPED
			vm.QEMU = ""
			vm.Booted = false
			vm.Active = false
			vm.Unreachable = false
		}
	}
}

// PowerOn boots a host; Proxmox starts the VMs that start at boot.
func (w *World) PowerOn(name string) {
	h := w.Hosts[name]
	h.Off = false
	h.Since = w.Now
	h.boot()
	for _, vm := range h.VMs {
		if vm.OnBoot && !vm.Template {
			w.bootVM(vm)
		}
	}
}

// bootVM starts a VM that ran before, with its enabled services.
func (w *World) bootVM(vm *VM) {
	vm.Power = homelabv1.Power_POWER_RUNNING
	vm.Started = w.Now
	vm.QEMU = ""
	vm.Booted = vm.MachineID != ""
	vm.Active = vm.Data
	vm.boot()
}

// ShutDown simulates a user's shutdown, from the Proxmox UI or inside the VM.
func (vm *VM) ShutDown() {
	vm.Power = homelabv1.Power_POWER_STOPPED
	vm.QEMU = ""
	vm.Booted = false
	vm.Active = false
}

// Pause simulates a user's pause in the Proxmox UI.
func (vm *VM) Pause() {
	vm.Power = homelabv1.Power_POWER_PAUSED
	vm.QEMU = "paused"
	vm.Active = false
}

// RunOperation plans a confirmed operation, and runs each step successfully.
func (w *World) RunOperation(op assess.Operation) (*homelabv1.Plan, bool) {
	return w.RunOperationWith(op, func(*homelabv1.Step) Outcome { return Succeeds })
}

// RunOperationWith is RunOperation with the outcomes that how chooses.
func (w *World) RunOperationWith(op assess.Operation, how func(*homelabv1.Step) Outcome) (*homelabv1.Plan, bool) {
	p := w.PlanWith(func(want *assess.Desired) { want.Operation = &op })
	w.named = op.NamedGuests()
	w.op = &op
	defer func() {
		w.named = nil
		w.op = nil
	}()
	return p, w.Apply(p, how)
}

// ApplyWithDestroy runs an apply with --destroy, in which each step succeeds.
func (w *World) ApplyWithDestroy(guest string) *homelabv1.Plan {
	p := w.PlanWith(func(want *assess.Desired) { want.Destroy = map[string]bool{guest: true} })
	w.named = []string{guest}
	defer func() { w.named = nil }()
	w.Apply(p, func(*homelabv1.Step) Outcome { return Succeeds })
	return p
}

// Prune is an apply with --prune whose deletions are all confirmed. order may rearrange the steps. As the controller does,
// Prune checks each step again before it runs, and forgets the guests of which nothing is left.
func (w *World) Prune(order func(*homelabv1.Plan) *homelabv1.Plan, how func(*homelabv1.Step) Outcome) (p *homelabv1.Plan, ok bool) {
	pruning := func() assess.Desired {
		want := w.Desired()
		want.Prune = true
		return want
	}

	p = w.PlanWith(func(want *assess.Desired) { want.Prune = true })
	w.named = p.GetByName()
	defer func() { w.named = nil }()

	ok = w.Apply(order(p), func(s *homelabv1.Step) Outcome {
		if w.Dropped[s.GetGuest()] != nil && plan.RecheckStep(pruning(), w.Observed(), s, w.Now).GetReason() != "" {
			return Fails
		}
		return how(s)
	})

	for _, g := range assess.Of(pruning(), w.Observed(), w.Now).ObsoleteRecords() {
		delete(w.Records, g.Name)
	}
	return p, ok
}

// ApplyConfirmed runs a plan for which a person has typed the names that it asks for.
func (w *World) ApplyConfirmed(p *homelabv1.Plan, names []string) bool {
	w.named = names
	defer func() { w.named = nil }()
	return w.Apply(p, func(*homelabv1.Step) Outcome { return Succeeds })
}

// PassTime is ObserveFor for more than five minutes, with the automatic changes in that time. etcd's leader promotes a running
// learner and removes a stopped learner. The controller records which guests are nodes of the cluster, and which are healthy.
func (w *World) PassTime(d time.Duration) {
	_, _, quorum := w.Quorum()
	for node, m := range w.Nodes {
		switch {
		case !quorum, !m.Learner:
		case w.isK3sUp(m.VM):
			m.Learner = false
			m.NoNode = false
		default:
			delete(w.Nodes, node)
		}
	}
	w.observeAndRecord(w.Spec)
	w.ObserveFor(d)
}

// QuorumIsRuined reports whether too few voters can ever work again.
func (w *World) QuorumIsRuined() bool {
	voters := 0
	sound := 0
	for _, m := range w.Nodes {
		if m.Server && !m.Learner {
			voters++
			if w.HostOf(m.VM) != nil && m.VM.Data && !m.VM.Ruined && !m.VM.K3sRuined {
				sound++
			}
		}
	}
	return voters > 0 && sound < voters/2+1
}

// whyKeepDisk returns why a VM's system disk must not be destroyed, or "" if it may be. A disk with the only copy
// of its data may be destroyed only if the user named its guest.
func (w *World) whyKeepDisk(vm *VM) string {
	g := w.Spec.Guests[vm.Guest]
	switch {
	case slices.Contains(w.named, vm.Guest):
		return ""
	case g == nil:
		return "which the Spec no longer names"
	case len(vm.Claims) > 0:
		return "on which pods have volumes"
	case g.K3s == nil && g.OnUnhealthy != spec.PolicyRecreate:
		return "which is no member and does not say recreate"
	}
	return ""
}

func (h *Host) uptime(now time.Time) time.Duration {
	if h.Since.IsZero() {
		return h.Uptime
	}
	return now.Sub(h.Since)
}
