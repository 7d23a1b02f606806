package hosts

import (
	"fmt"
	"strings"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/text/human"
)

// plan returns what showPlan prints, for scripts.
func (r *removal) plan() (p command.ClientPlan) {
	switch {
	case r.on == nil:
		p.Skip(r.name, "everything on the host keeps running: "+r.unreachableReason)
	case r.purge:
		p.Add(command.Step{Action: "uninstall", Host: r.name, Reason: "the package is removed with its data", Destroys: true})
	default:
		p.Add(command.Step{Action: "uninstall", Host: r.name, Reason: "the package is removed, and its data stays"})
	}

	for _, subject := range r.subjects {
		p.Add(command.Step{Action: "revoke", Host: r.name, Object: subject, Reason: "the host leaves the fleet"})
	}
	if !r.last {
		p.Add(command.Step{Action: "rotate-gossip", Reason: r.name + " knows the current key"})
	}
	for _, vm := range r.doc.Left {
		p.Warn(fmt.Sprintf("%s (VM %d) stays on %s, and is no longer managed", vm.name, vm.VMID, r.name))
	}
	if r.snapshots != "" {
		p.Warn(r.snapshots)
	}
	for _, h := range r.handovers {
		if r.whyNoHandover(h) == "" {
			p.Add(command.Step{Action: "schedule", Host: r.name, Object: h.GetJob().GetId(), Reason: r.describeHandover(h)})
		} else {
			p.Warn(r.describeHandover(h))
		}
	}
	return p
}

// showPlan prints what will be done.
func (r *removal) showPlan() {
	switch {
	case r.on == nil:
		r.printLine("%s will only be locked out, and everything on it keeps running: %s", r.name, r.unreachableReason)
	case r.on.Installed == "":
		r.printLine("%s: the package is already removed", r.name)
	case r.purge:
		r.printLine("%s: stop the host agent and controller, and remove package %s with its data", r.name, r.on.Installed)
	default:
		r.printLine("%s: stop the host agent and controller, and remove package %s", r.name, r.on.Installed)
	}

	if r.last {
		r.printLine("  this is the last host, with the last controller %s", r.controller)
	}
	if len(r.subjects) > 0 {
		r.printLine("  revoke the certificates of %s", human.Enumerate(r.subjects))
	}
	if !r.last {
		r.printLine("  rotate the gossip key")
	}
	if r.snapshots != "" {
		r.printLine("%s", r.env.WrapAfter("  ", r.snapshots))
	}
	for _, h := range r.handovers {
		r.printLine("%s", r.env.WrapAfter("  ", r.describeHandover(h)))
	}

	if len(r.doc.Left) > 0 {
		seen := ""
		if !problem.IsReachable(r.was) {
			seen = " (last known state)"
		}
		r.printLine("  these guests are not changed, but will no longer be managed%s:", seen)
		for _, l := range r.doc.Left {
			power := "state unknown"
			if l.Power != nil {
				power = *l.Power
			}
			r.printLine("    %s (VM %d), %s", l.name, l.VMID, power)
		}
	}
}

// showResult prints what was done, and what is left to do.
func (r *removal) showResult() {
	r.printLine("%s is removed.", r.name)
	for _, line := range r.doc.Unpruned {
		r.printLine("A backup job now keeps all archives. To let Proxmox prune them, on %s: %s", r.name, line)
	}
	if len(r.doc.Kept) > 0 {
		r.printLine("This data cannot be recreated, so it was kept on the host:\n  %s", strings.Join(r.doc.Kept, "\n  "))
	}
	if r.last {
		r.showLastHostResult()
		return
	}

	if len(r.doc.Late) > 0 {
		r.printLine("These hosts will receive the new gossip key later: %s", strings.Join(r.doc.Late, ", "))
	}
	if r.on == nil {
		r.printLine("The host agent was not stopped. To uninstall it over SSH: hlctl hosts remove %s --ssh root@HOST", r.name)
	}
	r.showGuestOutcomes()
	if r.controller == "" {
		return
	}

	next := "remove its address from controllers in hlctl's configuration"
	if r.dropped != "" {
		next = r.address + " is removed from " + r.dropped
	}
	r.printLine("Controller %s is removed: %s. If it is in the seeds of other hosts, remove it there too.", r.controller, next)
	if r.doc.Needed != "" {
		r.printLine("%s", r.doc.Needed)
	}
	if r.doc.Package != "purged" {
		r.printLine("The host still has fleet.key and the key of an issuing CA in its state folder; if others may have read them: hlctl trust rotate-ca")
	}
}
