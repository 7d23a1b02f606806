package problem

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// maxMissedWindows is how many windows may skip a guest before that is a problem.
const maxMissedWindows = 2

// judgeOverdueReboot adds the problem of a host that is not back from its reboot in time.
func (j *judge) judgeOverdueReboot(h *homelabv1.HostStatus) *Problem {
	name := h.GetName()
	p := j.add(HostOverdue, hostSubject(h), hlctlFix("check the host's console. When the host is up, run", remediation.Undrain, name), "%s has not come back after its reboot", name)
	if due := timeOf(h.GetMaintenance().GetDueBy()); due.Before(j.now) {
		p.Since = due
	}
	p.Detail = "the host is unreachable; a new kernel may have renamed its network interface"
	if IsReachable(h) {
		p.Title = "The reboot of " + name + " did not happen"
		p.Detail = "the host did not shut down, and its guests are stopped"
		p.Fix = hlctlFix("to try again", remediation.RebootHost, name)
		p.Else = hlctlFix("to start its guests without a reboot", remediation.Undrain, name)
	}
	return p
}

// judgeMaintenance adds the remark that a run updates or reboots a drained host. That run ends the drain by itself.
func (j *judge) judgeMaintenance(h *homelabv1.HostStatus) *Problem {
	kind := HostDrained
	if h.GetDrained().GetBack() {
		kind = HostBack
	}
	p := j.add(kind, hostSubject(h), hlctlFix("to follow the run", "runs follow"), "%s is being updated or rebooted by run %d", h.GetName(), j.status.GetRun())
	p.markIntended()
	return p
}

// isStranded reports whether a guest was stopped for the reboot of its host, and a failure has kept it from starting again.
func (j *judge) isStranded(g *controllerv1.GuestStatus) bool {
	host := j.ofHost[g.GetHost()]
	if host == nil || host.Intended || !slices.Contains(j.hosts[g.GetHost()].GetDrained().GetGuests(), g.GetName()) {
		return false
	}
	return host.Kind == HostOverdue || j.goalFailed
}

// judgeUpdates adds what updates have left undone in the Spec's guests.
func (j *judge) judgeUpdates() {
	for _, g := range j.status.GetGuests() {
		disabled := j.hosts[g.GetHost()].GetState() == homelabv1.HostState_HOST_STATE_DISABLED
		if disabled || g.GetBusy() || g.GetHealth() == controllerv1.Health_HEALTH_STANDBY {
			continue
		}

		name := g.GetName()
		m := g.GetMaintenance()
		cause := cmp.Or(j.ofGuest[name], j.find(name, VerifyFailed))
		j.judgeUpdateOutcome(guestSubject(g), m, g.GetLook().GetPackages(), cause)
		if n := m.GetMissedWindows(); n > maxMissedWindows {
			p := j.add(UpdateSkipped, guestSubject(g), hlctlFix("fix the cause, then run", remediation.Update, name), "%s was not updated in the last %d maintenance windows", name, n)
			p.Detail = evidence(m.GetLeftOut())
			j.blame(p, cause)
		}
	}
}

// judgeHostUpdateOutcome adds what an update has left undone on a host.
func (j *judge) judgeHostUpdateOutcome(h *homelabv1.HostStatus) {
	if h.GetSpare() || h.GetState() == homelabv1.HostState_HOST_STATE_DISABLED {
		return
	}
	switch m := h.GetMaintenance(); {
	case IsReachable(h):
		j.judgeUpdateOutcome(hostSubject(h), m, h.GetObservation().GetPackages(), nil)
	case m.GetHeld() != "":
		j.judgeUpdateOutcome(hostSubject(h), m, nil, j.ofHost[h.GetName()])
	}
}

// judgeUpdateOutcome adds a failed update, or a half-finished installation by anybody. cause must be repaired first; it may be nil.
func (j *judge) judgeUpdateOutcome(about Subject, m *homelabv1.Maintenance, pk *homelabv1.Packages, cause *Problem) {
	name := about.Name
	finish := hlctlFix("to finish the update", remediation.Update, name)
	mayInstall := m.GetState() == "installing"

	var p *Problem
	switch {
	case m.GetHeld() != "":
		p = j.add(UpdateFailed, about, hlctlFix("to retry the update", remediation.Update, name), "The update of %s has failed, so no other machine gets %s", name, m.GetHeld())
		p.Detail = evidence(m.GetFailure())
		p.Else = hlctlFix("to unblock these versions anyway", remediation.Update, name, "--despite", j.despiteName(about))
		if pk.GetUpdates() == 0 && (pk.GetOldKernel() != "" || pk.GetKernelPinned()) {
			p.Fix = hlctlFix("boot the machine with that kernel or wait for a newer kernel, then run", remediation.Update, name)
		}
	case m.GetFailure() != "":
		p = j.add(UpdateFailed, about, finish, "The update of %s has failed", name)
		p.Detail = evidence(m.GetFailure())
	case pk.GetUnfinished() && !mayInstall:
		p = j.add(InstallUnfinished, about, finish, "%s has partially installed packages", name)
	default:
		return
	}
	j.blame(p, cause)
}

// judgeBlocks adds the blocked package versions of machines that cannot retry their update, such as a deleted guest.
func (j *judge) judgeBlocks() {
	blocks := j.status.GetBlockingUpdates()
	for _, machine := range slices.Sorted(maps.Keys(blocks)) {
		kind, name, _ := strings.Cut(machine, "/")
		about := Subject{Type: SubjectType(kind), Name: name}
		fix := hlctlFix("to unblock these versions", remediation.Update, "--despite", j.despiteName(about))
		// This has no effect if the machine has the problem already.
		p := j.add(UpdateFailed, about, fix, "The update of %s has failed, so no other machine gets %s", name, blocks[machine].GetHeld())
		p.Detail = "the block remains even if " + name + " is deleted or out of service"
	}
}

// despiteName returns the value of --despite that means a machine, and not a storage with the same name.
func (j *judge) despiteName(machine Subject) string {
	for _, h := range j.hosts {
		if slices.ContainsFunc(h.GetObservation().GetStorages(), func(s *homelabv1.Storage) bool { return s.GetName() == machine.Name }) {
			return string(machine.Type) + "/" + machine.Name
		}
	}
	return machine.Name
}
