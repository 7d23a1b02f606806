package assess

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// During a move through the backup storage, a guest has two VMs with the same uuid. The original is the guest until its marker says
// retired, and the copy from then on. That marker is one write, so no crash leaves both or neither. The removal of the old host, or
// the deletion of the original, also retires the original, if the copy is complete and has all its data.

// findMoveCopies returns the copies whose originals are not known to be retired.
func findMoveCopies(want Desired, hosts map[string]inventory.Observed) map[*homelabv1.VirtualMachine]bool {
	copies := map[*homelabv1.VirtualMachine]bool{}
	for _, r := range want.Guests {
		c := r.Move.Copy
		if c.Host == "" || c.Host == r.Host || mark.IsRetired(r.VMIn(hosts[r.Host].Observation).GetMark()) {
			continue
		}

		vm := c.VMIn(hosts[c.Host].Observation)
		isComplete := vm.GetLock() == "" && vm.GetLastStop().GetType() == parse.RestoreTask
		isOriginalGone := want.Removed[r.Host] || showsNoTraceOf(hosts[r.Host].Observation, r.VMID)
		replacesOriginal := isOriginalGone && r.HasCopyOfThisStop() && isComplete
		if vm != nil && !mark.IsRetired(vm.GetMark()) && !replacesOriginal {
			copies[vm] = true
		}
	}
	return copies
}

// showsNoTraceOf reports whether a host proves that its PVE cluster has no VM with a VMID, and that it has no disk of such a VM.
func showsNoTraceOf(o *homelabv1.Observation, vmid int32) bool {
	isKnown := fact.IsYes(o.GetVmsKnown()) && fact.IsYes(o.GetClusterVmidsKnown())
	hasVM := slices.ContainsFunc(o.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == vmid })
	isInCluster := slices.ContainsFunc(o.GetClusterVmids(), func(e *homelabv1.ClusterVmid) bool { return e.GetVmid() == vmid })
	return isKnown && !hasVM && !isInCluster && !slices.Contains(o.GetLeftoverVmids(), vmid)
}

// IsMoving reports whether the guest is stopped for its move, and its VM is not retired yet.
func (g *Guest) IsMoving() bool {
	return g.Target != nil && g.Situation == Stopped && g.Record.IsStoppedForMove()
}

// HasJustMoved reports whether a move has restored the guest's VM with all its data, and nobody has started the VM since.
func (g *Guest) HasJustMoved() bool {
	return g.Restored() && g.VM.GetLastRestore().AsTime().Equal(g.Record.SettledRestore)
}

// MoveTag returns the tag of an archive that has all data of a moving guest.
func (g *Guest) MoveTag() backupjob.Tag {
	return backupjob.MoveTag(g.Record.Move.ID, g.VM.GetLastStart())
}

// CopyOf returns the guest as the owner of the VM that its move has restored, or nil if no host shows that VM.
func (st *State) CopyOf(g *Guest) *Guest {
	c := g.Record.Move.Copy
	h := st.Fleet.Hosts[c.Host]
	if h == nil {
		return nil
	}
	vm := c.VMIn(h.Obs)
	m, _ := mark.Parse(vm.GetMark())
	if vm == nil || mark.IsRetired(vm.GetMark()) {
		return nil
	}

	next := *g
	next.Host = h
	next.VM = vm
	next.VMID = vm.GetVmid()
	next.Owner = st.Desired.VerifyMark(&homelabv1.VirtualMachine{Vmid: g.Record.VMID, Uuid: vm.GetUuid(), Mark: vm.GetMark()}, m.Guest)
	if !next.Owner.Ours { // the take-back has written the marker of the new VMID
		next.Owner = st.Desired.VerifyMark(vm, m.Guest)
	}
	if !next.Owner.Ours {
		return nil
	}
	next.Situation, next.Blocked = situationByPower(vm)
	next.setIdentity()
	return &next
}

// HasRetiredOriginal reports whether the copy of a guest's move has become the guest, and awaits its take-back.
func (st *State) HasRetiredOriginal(g *Guest) bool {
	restored := st.CopyOf(g)
	return restored != nil && !st.Fleet.IsMoveCopy(restored.VM)
}

// IsCopyCurrent reports whether the copy of a moving guest has all its data, and neither VM has run since the backup.
func (st *State) IsCopyCurrent(g *Guest) bool {
	restored := st.CopyOf(g)
	if restored == nil || !g.IsMoving() || restored.Host != g.Target {
		return false
	}
	neverRan := restored.Situation == Stopped && restored.VM.GetLastStop().GetType() == parse.RestoreTask
	return neverRan && g.Record.Move.Copy.Tag == string(g.MoveTag()) && restored.VM.GetMark() == g.VM.GetMark()
}

// isMoveCopyOn reports whether the VM that a host's PVE cluster shows with a guest's marker is only the copy of a move.
func (st *State) isMoveCopyOn(g *Guest, h *inventory.Host) bool {
	restored := st.CopyOf(g)
	return restored != nil && st.Fleet.IsMoveCopy(restored.VM) && inventory.PVEKey(restored.Host) == inventory.PVEKey(h)
}

// CheckTwinsStopped returns a refusal while a copy or a retired VM of a guest runs. Such a VM has the guest's addresses.
func (st *State) CheckTwinsStopped(g *Guest) blocker.Reason {
	twins := st.findRetiredTwins(g)
	if restored := st.CopyOf(g); restored != nil && restored.VM != g.VM {
		twins = append(twins, inventory.Place{Host: restored.Host.Name, VM: restored.VM})
	}

	for _, at := range twins {
		if vmid := at.VM.GetVmid(); at.VM.GetPower() == homelabv1.Power_POWER_RUNNING {
			text := fmt.Sprintf("VM %d on %s is left from a move of this guest, and runs with the guest's address", vmid, at.Host)
			return blocker.Refused(text).With(remediation.OnHost(at.Host, "to stop it", "qm stop %d", vmid))
		}
	}
	return blocker.Reason{}
}

// findRetiredTwins returns the retired VMs that have a guest's addresses. After a rename, only their uuid says whose they were.
func (st *State) findRetiredTwins(g *Guest) (twins []inventory.Place) {
	for _, old := range st.retiredVMs() {
		if old.Guest == g.Name || old.Guest == g.Want.Was || old.VM.GetUuid() == g.Record.UUID {
			twins = append(twins, inventory.Place{Host: old.Host, VM: old.VM})
		}
	}
	return twins
}

// isUnwantedCopy reports whether a step on a host only restores the copy of a cancelled move. That keeps nothing but an apply from the original.
func (st *State) isUnwantedCopy(host string, s *homelabv1.StepInFlight) bool {
	rec := st.Desired.Guests[s.GetGuest()]
	isApply := st.Desired.Operation == nil && !st.Desired.HealOnly
	return s.GetLong() && host == rec.Move.Copy.Host && host != rec.Host && !isApply
}

// checkOriginalSeen returns why a move waits for its old host. Only a person can say that this host is gone for good.
func checkOriginalSeen(st *State, g *Guest) blocker.Reason {
	from := st.Fleet.Hosts[g.Record.Host]
	if !g.Record.IsStoppedForMove() || from == nil || from == g.Host || from.Obs != nil || from.Removed || st.HasRetiredOriginal(g) {
		return blocker.Reason{}
	}
	return blocker.Skipped("the move waits for "+from.Name+": "+from.UnreachableReason(st.Now)).With(
		remediation.Manual("check that "+from.Name+" is powered on and reachable"),
		remediation.RemoveHost.To("or, if that host is permanently gone", from.Name, "--no-ssh").Then(remediation.Apply))
}
