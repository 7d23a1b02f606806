package assess

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/remediation"
)

// Situation is the state in which a guest was found. It depends on observations only.
type Situation string

// The situations.
const (
	HostDisabled Situation = "host-disabled" // the Spec disables its host
	Unseen       Situation = "unseen"        // its host, or its VM there, cannot be observed
	InFlight     Situation = "in-flight"     // an agent is working on it, or Proxmox is restoring it
	Foreign      Situation = "foreign"       // a VM that is not ours has its name or VMID
	Elsewhere    Situation = "elsewhere"     // its VM is on another host than the Spec says
	Duplicated   Situation = "twice"         // two VMs have its mark
	HalfBuilt    Situation = "half-built"    // its creation was interrupted before the VM was complete
	Unfinished   Situation = "unfinished"    // the VM is complete, but its creation was not seen to end
	Absent       Situation = "absent"        // its host shows no VM of it
	Unreadable   Situation = "unreadable"    // the VM exists, but its state is unknown
	Stopped      Situation = "stopped"
	Paused       Situation = "paused"
	StillBooting Situation = "booting" // the VM runs, and was not seen to have booted
	Booted       Situation = "booted"
)

// classifyGuest sets the guest's situation, VM and probe result.
func classifyGuest(st *State, g *Guest) {
	g.VMID = int32(g.Want.VMID)
	g.reportsWithoutVM = reportsWithoutVM(st, g)
	g.Situation, g.Blocked = situationOf(st, g)
	if g.Host != nil && g.Host.Drained {
		g.Blocked = explainDrained(st, g)
	}

	if g.VM != nil {
		g.VMID = g.VM.GetVmid()
		g.Probe = g.Host.GuestProbe(g.Name, g.VM)
		// A guest counts as booting until its first boot is recorded. NeverBooted relies on that.
		if g.Situation == StillBooting && fact.IsYes(g.Probe.GetBooted()) && !g.NeverBooted() {
			g.Situation = Booted
		}
		if g.Record.UUID == g.VM.GetUuid() {
			g.Want = g.Record.AsCreated(g.Want)
		}
	}
}

func situationOf(st *State, g *Guest) (Situation, blocker.Reason) {
	h := g.Host
	switch {
	case h == nil:
		return Unseen, blocker.Skipped("host " + g.Want.Host + " is not in the Spec")
	case !h.Want.Enabled:
		return HostDisabled, blocker.Info("host " + h.Name + " is disabled")
	case h.Removed:
		return Unseen, blocker.Skipped("its host "+h.Name+" was removed").With(
			st.EditKeyFix("guests."+g.Name+".host", "to create the guest elsewhere, set guests.%s.host to another host", g.Name), remediation.AddHost.To("or add the host again", "root@ADDRESS"))
	case h.Obs == nil:
		return Unseen, blocker.Skipped(h.UnreachableReason(st.Now))
	}

	if reason := cmp.Or(explainOtherNodeFolder(st, g), checkOriginalSeen(st, g)); reason.Blocks() {
		return Unseen, reason
	}

	ours := st.Fleet.Ours[g.Name]
	if len(ours) == 1 && ours[0].Host == h.Name {
		g.VM = ours[0].VM
		g.Owner = ours[0].Owner
	}
	if reason := checkNotBeingRestored(st, g); reason.Blocks() {
		return InFlight, reason
	}
	switch s := workInFlight(st, g); {
	case s != "":
		return InFlight, blocker.Busy(s)
	case len(ours) > 1:
		return Duplicated, blocker.Refused(fmt.Sprintf("the guest has %d VMs (%s), so none of them is changed", len(ours), FormatPlaces(ours))).With(RetireVMFix("its host", "the VM that you do not need", "VMID", g.Name))
	case len(ours) == 1 && st.Fleet.Hosts[ours[0].Host] == nil:
		return Elsewhere, blocker.Refused(fmt.Sprintf("its VM %d is on %s, which the Spec does not list", ours[0].VM.GetVmid(), ours[0].Host)).With(
			st.SetKeyFix("add "+ours[0].Host+" to hosts, ", "guests."+g.Name+".host", ours[0].Host).Then(remediation.Apply))
	case len(ours) == 1 && g.VM == nil:
		return Elsewhere, blocker.Refused(fmt.Sprintf("VM %d is on %s, but the Spec names a different host", ours[0].VM.GetVmid(), ours[0].Host)).With(
			st.SetKeyFix("", "guests."+g.Name+".host", ours[0].Host).Then(remediation.Apply))
	}

	switch {
	case !fact.IsYes(h.Obs.GetVmsKnown()) && h.Blocked.Blocks():
		return Unseen, h.Blocked
	case !fact.IsYes(h.Obs.GetVmsKnown()):
		return Unseen, blocker.Skipped("the VMs on " + h.Name + " could not be listed" + blocker.ReasonSuffix(h.Obs.GetVmsKnown()))
	}

	if s, reason := interruptedCreation(st, g); s != "" {
		return s, reason
	}
	if g.VM == nil {
		if s, reason := restoreInProgress(st, g); s != "" {
			return s, reason
		}
		if reason := explainRunningWithoutConfig(g); reason.Blocks() {
			return Unseen, reason
		}
		if reason := cmp.Or(explainRenumbered(g), st.CheckConflict(g)); reason.Blocks() {
			return Foreign, reason
		}
		return Absent, blocker.Reason{}
	}
	if g.IsOlderCopy() {
		return Foreign, blocker.Refused(fmt.Sprintf("VM %d is an older copy of the guest (generation %d, current generation %d), probably restored from a backup, and is not changed",
			g.VM.GetVmid(), g.Owner.Generation, g.Record.Generation)).With(remediation.Adopt.To("to use this copy", g.Name))
	}
	return situationByPower(g.VM)
}

// workInFlight describes the work that an agent is doing for the guest, or returns "".
func workInFlight(st *State, g *Guest) string {
	if text := st.Work.running[g.Name]; text != "" {
		return text
	}
	if len(st.Work.Transfers) == 0 || len(st.Fleet.Ours[g.Name]) > 0 {
		return ""
	}

	for _, cd := range []bool{false, true} {
		c := st.Images.For(g, cd)
		if c == nil {
			continue
		}
		for _, id := range []string{c.FetchID(g.Host.Name), c.TemplateID(g.Host.Name)} {
			if st.Work.Transfers[id] {
				return fmt.Sprintf("waiting for step %s, which is still running", id)
			}
		}
	}
	return ""
}

// interruptedCreation classifies a guest whose creation did not end, and returns "" for any other. The VM
// at that VMID is rolled back only if it is half-built or has our mark: Proxmox may have reused the VMID.
func interruptedCreation(st *State, g *Guest) (Situation, blocker.Reason) {
	open := st.Work.Intents[g.Name]
	if len(open) == 0 {
		return "", blocker.Reason{}
	}

	first := open[0]
	id := first.Intent.GetIdentity()
	where := fmt.Sprintf("VM %d on %s", id.GetVmid(), first.Host.Name)
	switch w := first.Intent.GetWorker(); {
	case fact.IsYes(w):
		return InFlight, blocker.Busy("the guest is still being created as " + where)
	case !fact.IsNo(w):
		return Unseen, blocker.Skipped("cannot determine whether the guest is still being created as " + where + blocker.ReasonSuffix(w))
	case !fact.IsYes(first.Host.Obs.GetVmsKnown()):
		return Unseen, blocker.Skipped("the creation of the guest was interrupted, and homelab cannot check " + where)
	}

	there := first.Host.VMs[id.GetVmid()]
	mine := g.VM != nil && there == g.VM && g.VM.GetUuid() == id.GetUuid()
	locked := there.GetLock() == "create"
	switch {
	case mine && first.Intent.GetDestroying() && !there.GetHalfBuilt():
		return "", blocker.Reason{} // its destruction has begun, but the VM is still complete
	case mine && !locked && (there.GetLock() != "" || !isPowerKnown(there)):
		return "", blocker.Reason{} // the VM is locked or its state is unknown, which blocks it anyway
	case mine && !locked && !there.GetHalfBuilt():
		return Unfinished, blocker.Reason{}
	case there != nil && !mine && !there.GetHalfBuilt():
		return Foreign, blocker.Refused(fmt.Sprintf("the creation of %s was interrupted, and another VM has that VMID now%s", where, InBrackets(there.GetName())))
	}

	g.Abandoned = &first
	if len(open) > 1 {
		return HalfBuilt, blocker.Skipped(fmt.Sprintf("%d attempts to create the guest were interrupted, and each run cleans up one; run the command again", len(open)))
	}
	if g.VM != nil && !mine {
		return HalfBuilt, blocker.Skipped("the creation of " + where + " was interrupted, and is cleaned up first; run the command again afterwards")
	}
	g.VM = nil
	return HalfBuilt, blocker.Reason{}
}

// isPowerKnown reports whether the VM is known to be running or stopped.
func isPowerKnown(vm *homelabv1.VirtualMachine) bool {
	return fact.IsYes(vm.GetReadable()) && (vm.GetPower() == homelabv1.Power_POWER_RUNNING || vm.GetPower() == homelabv1.Power_POWER_STOPPED)
}

// CheckConflict returns a refusal if another VM has the name or VMID of a guest that has no VM.
func (st *State) CheckConflict(g *Guest) blocker.Reason {
	if vm := g.Host.VMs[g.Record.VMID]; vm != nil && g.HasLostMark(g.Host.Name, vm) {
		return blocker.Refused(fmt.Sprintf("VM %d%s was created for this guest, but the ownership marker was removed from the VM's notes", vm.GetVmid(), InBrackets(vm.GetName()))).With(
			remediation.Adopt.To("to restore the marker", g.Name, "--vmid", fmt.Sprint(vm.GetVmid())))
	}
	for _, p := range st.Fleet.Used[g.Record.VMID] {
		if p.Guest != "" && p.Guest != g.Name && p.Guest != g.Want.Was && p.VM.GetUuid() == g.Record.UUID && !IsAuxiliaryVM(p.Guest) {
			return blocker.Refused(fmt.Sprintf("VM %d on %s was renamed to %s, so this guest is not created again", p.VM.GetVmid(), p.Host, p.Guest)).With(
				remediation.Edit("guests."+g.Name+".was", p.Guest, fmt.Sprintf(`in the Spec, rename it to %s; to keep the name %s, add "was: %[1]s" to it`, p.Guest, g.Name)).Then(remediation.Apply))
		}
	}

	if vm := g.Host.VMs[int32(g.Want.VMID)]; g.isAdoptedByApply(vm) {
		return blocker.Refused(fmt.Sprintf("VM %d%s is not adopted yet", vm.GetVmid(), InBrackets(vm.GetName()))).With(remediation.Apply.To("to adopt it"))
	}
	if named := st.Fleet.Named[g.Name]; len(named) > 0 {
		p := named[0]
		return blocker.Refused(fmt.Sprintf("VM %d on %s has the same name, but is not this guest: %s", p.VM.GetVmid(), p.Host, p.WhyNotOurs())).With(
			remediation.Adopt.To("the VM is not changed; to manage it", g.Name, "--vmid", fmt.Sprint(p.VM.GetVmid()), "-f", st.File()), remediation.Manual("otherwise rename the VM or the guest"))
	}

	vm := g.Host.VMs[int32(g.Want.VMID)]
	otherVMID := func(before string) remediation.Fix {
		return st.EditKeyFix("guests."+g.Name+".vmid", "%s set guests.%s.vmid to a free VMID", before, g.Name)
	}
	switch {
	case vm == nil:
		return blocker.Reason{}
	case !fact.IsYes(vm.GetReadable()):
		return blocker.Skipped(fmt.Sprintf("the configuration of VM %d cannot be read%s", vm.GetVmid(), blocker.ReasonSuffix(vm.GetReadable())))
	case vm.GetHalfBuilt():
		return blocker.Refused(fmt.Sprintf("VM %d on %s is an incomplete VM that was not created for this guest", vm.GetVmid(), g.Host.Name)).With(otherVMID("the VM is not changed;"))
	}

	p := st.Fleet.Used[vm.GetVmid()][0]
	for _, q := range st.Fleet.Used[vm.GetVmid()] {
		if q.VM == vm {
			p = q
		}
	}

	if p.Guest != "" && st.Desired.Guests[p.Guest].UUID == vm.GetUuid() && st.InNoSpec(p.Guest) {
		return blocker.Refused(fmt.Sprintf("VM %d on %s is %s, which is no longer in the Spec", vm.GetVmid(), g.Host.Name, p.Guest)).With(RenameOrDeleteFixes(g.Name, p.Guest)...)
	}
	if p.Guest != "" {
		what := "another guest of homelab: " + p.Guest
		if guest, ok := mark.GuestOfRetired(p.Guest); ok {
			what = "the retired VM of " + guest
		}
		return blocker.Refused(fmt.Sprintf("VM %d%s on %s is %s", vm.GetVmid(), InBrackets(vm.GetName()), g.Host.Name, what)).With(
			otherVMID("the VM is not changed;"))
	}
	return blocker.Refused(fmt.Sprintf("VM %d%s on %s is not a guest of this fleet: %s", vm.GetVmid(), InBrackets(vm.GetName()), g.Host.Name, p.WhyNotOurs())).With(
		remediation.Adopt.To("the VM is not changed; to manage it", g.Name, "-f", st.File()), otherVMID("otherwise"))
}

// situationByPower classifies a VM of ours by its process.
func situationByPower(vm *homelabv1.VirtualMachine) (Situation, blocker.Reason) {
	reason := ""
	if vm.GetPowerReason() != "" {
		reason = ": " + vm.GetPowerReason()
	}
	switch {
	case !fact.IsYes(vm.GetReadable()):
		return Unreadable, blocker.Skipped(fmt.Sprintf("the configuration of VM %d cannot be read%s", vm.GetVmid(), blocker.ReasonSuffix(vm.GetReadable())))
	case vm.GetTemplate():
		return Unreadable, blocker.Refused(fmt.Sprintf("VM %d was converted to a template", vm.GetVmid()))
	}

	switch vm.GetPower() {
	case homelabv1.Power_POWER_RUNNING:
		return StillBooting, blocker.Reason{}
	case homelabv1.Power_POWER_STOPPED:
		return Stopped, blocker.Reason{}
	case homelabv1.Power_POWER_PAUSED:
		return Paused, blocker.Reason{}
	case homelabv1.Power_POWER_ABSENT, homelabv1.Power_POWER_UNSPECIFIED:
		if fact.IsYes(vm.GetProcess()) {
			return StillBooting, blocker.Reason{} // the process runs, but QEMU does not answer
		}
	}
	return Unreadable, blocker.Skipped(fmt.Sprintf("the power state of VM %d is unknown%s", vm.GetVmid(), reason))
}
