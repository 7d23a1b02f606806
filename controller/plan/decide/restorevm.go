package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// A guest that has lost its VM with its data gets its newest backup. It gets an empty VM only if a person names it.

// restoreLostVMs restores the VMs that can be restored, and reports whether there are any. Such a plan does nothing else, because the
// rest depends on what is in those VMs. The next plan takes them back, like VMs that a person has restored.
func restoreLostVMs(p *planner) bool {
	// A VM that was never lost suggests that only the records were. The other VMs may then be on a host that is not known yet.
	hasSurvived := func(g *assess.Guest) bool { return g.VM != nil && g.VM.GetLastRestore() == nil }
	if p.policy.heal || (p.Desired.Operation.Is(assess.OpTakeBack) && slices.ContainsFunc(p.guests, hasSurvived)) {
		return false
	}

	var blocked []*assess.Guest
	for _, g := range p.guests {
		if !wantsArchive(p, g) {
			continue
		}
		if d, reason := newVMRestore(p, g); reason.Blocks() {
			blocked = append(blocked, g)
		} else {
			addEarlierRestore(p, g, &d)
			p.add(d)
			warnOfVMRestore(p, g)
			warnOfFailedVolumes(p, g)
			warnOfUnsavedDisks(p, g)
		}
	}
	if p.isIdle() {
		return false
	}

	for _, g := range blocked {
		p.note(g, checkEmptyVM(p, g).As(blocker.Warning))
	}
	if restoresOnlyServerBesideWorker(p) {
		warnOfReplicatedWorkloads(p)
	}
	p.noteFleet(blocker.Info("all changes since these backups are lost; the rest of the Spec is applied once the VMs are restored"))
	return true
}

// restoresOnlyServerBesideWorker reports whether the plan takes Kubernetes back in time, but not the disks of a worker.
func restoresOnlyServerBesideWorker(p *planner) bool {
	survives := func(g *assess.Guest) bool { return g.Want.IsWorker() && g.Situation != assess.Absent }
	return len(p.servers) == 1 && p.has(p.servers[0], RestoreVM) && slices.ContainsFunc(p.guests, survives)
}

// wantsArchive reports whether a guest has lost data that a backup has, and no person has given that data up.
func wantsArchive(p *planner, g *assess.Guest) bool {
	return g.Situation == assess.Absent && !g.Blocked.Blocks() && g.Archive != nil && p.HasLostData(g) && !p.Desired.Destroy[g.Name]
}

// newVMRestore returns the decision that restores a guest's backup, or why that is not possible now.
func newVMRestore(p *planner, g *assess.Guest) (Decision, blocker.Reason) {
	next, restore, reason := p.PrepareVMRestore(g)
	reason = cmp.Or(g.Host.Blocked, checkLostVMIsOff(p, g), checkGoneFromLastHost(p, g), reason, checkNameFree(p, g), checkAddressOfDroppedGuest(p, g),
		checkAddressesSilent(p, g), g.Lacks)
	if next.VMID == g.VMID {
		reason = cmp.Or(reason, g.NoVMID)
	}

	text := fmt.Sprintf("VM %d on %s, from %s", next.VMID, human.Enumerate(restore.GetStorages()), p.DescribeArchive(g))
	return Decision{Guest: next, Kind: RestoreVM, Cause: Missing, Reason: text, VMRestore: restore}, reason
}

func warnOfVMRestore(p *planner, g *assess.Guest) {
	if why := p.WhyArchiveUnknown(g); why != "" {
		p.note(g, blocker.Warning("there may be a newer backup, because "+why))
	}
	if g.Lost != nil {
		p.note(g, blocker.Warning(fmt.Sprintf("VM %d on the removed host %s has the same address, and must not be started again", g.Lost.VMID, g.Lost.Host)))
	}
}

// warnOfUnsavedDisks says what becomes of the disks that the Spec excludes, and that the guest's backup lacks.
func warnOfUnsavedDisks(p *planner, g *assess.Guest) {
	for _, slot := range slices.DeleteFunc(g.Disks().Excluded(), g.Archive.HasDisk) {
		if slot != diskslot.System {
			warnOfExcludedDisk(p, g, slot)
		} else {
			postponeRecreation(p, g, blocker.Warning("the system disk is excluded from backups, so the restored VM is recreated from its image"))
		}
	}
}

// replaceSystemDisk recreates a restored VM that has no system disk. A node can leave and join only once a server runs.
func replaceSystemDisk(p *planner, g *assess.Guest) need {
	mayStart := func(s *assess.Guest) bool { return s.Situation == assess.Stopped && !s.AwaitsSystemDisk() }
	if g.Want.IsK3sNode() && !p.Cluster.Answers() && slices.ContainsFunc(p.servers, mayStart) {
		postponeRecreation(p, g, blocker.Info("the guest gets its new system disk once the cluster is running"))
		return need{}
	}
	return need{recreate: true}
}

// postponeRecreation announces that a later phase of the same command recreates a guest.
func postponeRecreation(p *planner, g *assess.Guest, note blocker.Reason) {
	note.Cause = homelabv1.Cause_CAUSE_ANOTHER_FIRST
	p.note(g, note)
}

// checkEmptyVM returns why a guest that may have lost data gets no empty VM.
func checkEmptyVM(p *planner, g *assess.Guest) blocker.Reason {
	if isLossConfirmed(p, g) || !p.HasLostData(g) {
		return blocker.Reason{}
	}

	giveUp := withDestroyFlags(remediation.Apply.To(""), "to give up its data, and continue with an empty VM", g.Name)
	addStorage := remediation.Manual("to get the VM back, add the storage with its backup in Proxmox").Then(remediation.Apply)
	sign := describeEarlierLife(p, g)
	switch unknown := p.WhyArchiveUnknown(g); {
	case checkAddressesSilent(p, g).Blocks(): // an empty VM is refused too
		return checkAddressesSilent(p, g).WithPrefix("not restored: ")
	case g.Archive != nil:
		_, reason := newVMRestore(p, g)
		reason = cmp.Or(reason, blocker.Refused("this command restores no VM").With(remediation.Apply.To("to restore it")))
		return reason.WithPrefix("not restored from " + p.DescribeArchive(g) + ": ").With(giveUp)
	case isAskedForByOtherRule(g):
		return blocker.Reason{}
	case unknown != "":
		return blocker.Skipped("not created, because the guest may have a backup: "+unknown).With(remediation.Apply.To("once that storage responds"), giveUp)
	case sign != "":
		return blocker.Refused("not created, because "+sign+", and no backup of its VM was found").With(addStorage, giveUp)
	}
	return blocker.Reason{}
}

// isAskedForByOtherRule reports whether the rule for removed hosts, or that for lost disks, asks for a guest's name.
func isAskedForByOtherRule(g *assess.Guest) bool { return g.Lost != nil || len(missingSlots(g)) > 0 }

// isLossConfirmed reports whether a person has named a guest, or will be asked to. The Spec's name confirms a whole restore, and so
// cannot confirm a guest in that restore.
func isLossConfirmed(p *planner, g *assess.Guest) bool {
	willBeAsked := p.Desired.AsksForNames && g.VM == nil && (g.Name != p.Spec.Name || p.Desired.OutageAssumed)
	return p.Desired.Destroy[g.Name] || willBeAsked
}

// describeEarlierLife returns a sign that a guest without a VM has had data, or "".
func describeEarlierLife(p *planner, g *assess.Guest) string {
	if g.Archive != nil {
		return "it has " + p.DescribeArchive(g)
	}
	if claims, _ := p.ClaimsOfLostVM(g); len(claims) > 0 {
		return "its node has the files of " + strings.Join(claims, ", ")
	}

	isRestored := func(other *assess.Guest) bool { return other.AwaitsTakeBack() || other.VM.GetLastRestore() != nil }
	if i := slices.IndexFunc(p.guests, isRestored); i >= 0 && g.Record.UUID == "" {
		return "it may have been lost together with " + p.guests[i].Name + ", which was restored"
	}
	return ""
}

// warnOfEmptyVM has a new VM confirmed by name if the guest has had data. After a recovery, it warns of a VM without such a sign too.
func warnOfEmptyVM(p *planner, g *assess.Guest) {
	if !p.HasLostData(g) {
		return
	}

	switch sign := describeEarlierLife(p, g); {
	case g.Archive == nil && isAskedForByOtherRule(g):
	case sign != "":
		p.note(g, blocker.Warning("the guest gets an empty VM, although "+sign+" (--destroy "+g.Name+")"))
		p.requireConfirmation(g.Name)
	case g.Record.UUID == "":
		warning := blocker.Warning("the controller was recovered, but no storage has a backup of the guests, so their new VMs are empty")
		p.noteFleet(warning.With(remediation.Manual("if you have backups, first add their storage in Proxmox").Then(remediation.Apply)))
	}
}
