package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// undoRecreation gives a guest the system disk that it had before it was recreated or deleted. The present disk is retained instead, so an
// undo can be undone. A node leaves the cluster and joins again, because the cluster knows the present disk's etcd member and node password.
func undoRecreation(p *planner, g *assess.Guest) blocker.Reason {
	swap := &DiskSwap{Incoming: p.DiskForUndo(g)}
	if reason := cmp.Or(checkUndo(p, g, swap.Incoming), checkInterruption(p, g, Undo, StopsVM)); reason.Blocks() {
		return reason
	}
	l, reason := checkUndoOfNode(p, g, swap.Incoming)
	if reason.Blocks() {
		return reason
	}
	retained, reason := retainedForUndo(p, g)
	if reason.Blocks() {
		return reason
	}
	otherMounts, reason := checkUndoMounts(p, g, swap.Incoming)
	if reason.Blocks() {
		return reason
	}

	if p.MissingSystemDisk(g) == nil {
		why := whyImmovable(g)
		if why == "" {
			swap.Outgoing, why = chooseRollbackDiskVM(p, g)
		}
		if why != "" {
			return blocker.Refused("the current system disk cannot be retained: " + why)
		}
	}

	if g.Want.IsK3sNode() && p.InCluster(g) && g.Situation == assess.Booted {
		addReinstallCheck(p, g)
	}
	d := p.add(Decision{Guest: g, Kind: Undo, Cause: Requested, Disrupts: StopsVM, Reason: "to swap the system disk", Details: Details{
		Swap: swap, Return: retained, Departure: decideDeparture(p, g, l, "the guest rejoins as a new node with its old disk"),
	}})
	if otherMounts.Blocks() {
		p.note(g, otherMounts)
	}
	if g.Want.IsStandby() {
		return blocker.Reason{}
	}

	d.Starts = true
	d.Boots = decideBoot(p, g)
	switch {
	case p.AwaitsRestore(g):
		d.Rejoin = readyAgain
		swap.HasCluster = true
		p.note(g, blocker.Info("k3s starts with the cluster's data on the old disk, from the time when the server stopped"))
	case !p.InCluster(g):
	case g.Want.IsServer():
		d.Rejoin = "as server, with a new etcd member"
		swap.Cleans = swap.Incoming.WasK3sNode
	default:
		d.Rejoin = "as worker, with the k3s installation on the old disk"
	}
	return blocker.Reason{}
}

// retainedForUndo returns the data disks that an interrupted command has left in the placeholder VM, or why they cannot come back.
func retainedForUndo(p *planner, g *assess.Guest) (*DiskReturn, blocker.Reason) {
	if reason := checkRetainedElsewhere(g, g.Disks().Expected()); reason.Blocks() {
		return nil, reason
	}
	slots := g.Disks().Waiting()
	if len(slots) == 0 {
		return nil, blocker.Reason{}
	}
	if reason := checkPlaceholder(p, g); reason.Blocks() {
		return nil, reason
	}
	return diskReturn(p, g, slots), blocker.Reason{}
}

// explainUndoNotInSpec refuses to give an old system disk to a guest that the Spec lacks.
func explainUndoNotInSpec(guest string) blocker.Reason {
	edit := "add guests." + guest + " to the Spec again"
	if entry, number, ok := spec.SplitNumberedName(guest); ok {
		edit = fmt.Sprintf("raise the count of guests.%s to %d if it has one, or %s", entry, number, edit)
	}
	return blocker.Refused("the guest is not in the Spec").With(remediation.Edit("guests."+guest, "", edit).Then(remediation.Apply).Then(remediation.Undo, guest))
}

// checkUndo returns why a guest cannot get its earlier system disk back.
func checkUndo(p *planner, g *assess.Guest, back *assess.RetainedDisk) blocker.Reason {
	switch {
	case back == nil:
		return blocker.Refused("the guest has no retained system disk").With(remediation.Status.To("to list the retained disks"))
	case g.SpecEntry == nil:
		return explainUndoNotInSpec(g.Name)
	case g.VM == nil:
		return blocker.Refused("the guest has no VM").With(remediation.Apply.To("to create it").Then(remediation.Undo, g.Name))
	case back.Host != g.Host.Name:
		return blocker.Refused(fmt.Sprintf("the old system disk is on %s, but the guest is on %s", back.Host, g.Host.Name)).With(p.SetKeyFix("to move the guest back first, ", "guests."+g.Name+".host", back.Host).Then(remediation.Apply))
	}

	if reason := checkChangeable(p, g); reason.Blocks() {
		return reason
	}
	return checkDisksUsable(g)
}

// checkUndoOfNode returns why the guest may not leave the cluster and join again with its old disk.
func checkUndoOfNode(p *planner, g *assess.Guest, back *assess.RetainedDisk) (cluster.Removal, blocker.Reason) {
	if p.AwaitsRestore(g) {
		return cluster.Removal{}, checkUndoBeforeRestore(p, g, back)
	}
	if !p.InCluster(g) {
		if back.WasK3sNode {
			return cluster.Removal{}, blocker.Refused("k3s on the old system disk would join a cluster, but the guest is not a cluster node in the Spec").With(ReadDiskFix(back))
		}
		return cluster.Removal{}, blocker.Reason{}
	}

	var f blocker.Reasons
	l := checkDeparture(p, g, g.Want.IsServer(), &f)
	if l.Member != nil && p.Cluster.Voters == 1 {
		return l, blocker.Refused("this is the only server, and the cluster's data on its old system disk is outdated").With(
			remediation.Edit("guests", "", "add two servers so that this server can rejoin with its old disk").Then(remediation.Apply), ReadDiskFix(back))
	}

	if g.Want.IsServer() {
		f.Add(g.Host.CheckClock())
	}
	f.Add(checkJoin(p, g))
	return l, f.Reason()
}

// ReadDiskFix returns the fix that reads the files on a disk that its guest does not get back.
func ReadDiskFix(k *assess.RetainedDisk) remediation.Fix {
	return remediation.OnHost(k.Host, fmt.Sprintf("to read files from the old disk instead, reassign it from VM %d to another VM", k.VM.GetVmid()),
		"qm disk move %d %s --target-vmid VMID --target-disk scsi9", k.VM.GetVmid(), diskslot.System)
}

// An old system disk boots with its own /etc/fstab, and its services start before any step can change a mount. So its
// mounts must be those of the Spec already.

// checkUndoMounts refuses an old system disk whose applications could start on outdated files. If the undo goes on with other
// mounts all the same, it returns a warning.
func checkUndoMounts(p *planner, g *assess.Guest, back *assess.RetainedDisk) (warning, refusal blocker.Reason) {
	differences := strings.Join(mountDifferences(g, back), "\n")
	if differences == "" {
		return warning, refusal
	}
	if p.Desired.Destroy[g.Name] || p.LastWorkedWith(g, back) {
		return blocker.Warning(differences).With(remediation.Apply.To("to apply the Spec's mounts afterwards")), refusal
	}

	purpose := "if the old disk had the same mounts, or to accept the risk"
	if _, known := g.MountsOn(back); known {
		purpose = "to accept the risk"
	}
	anyway := withDestroyFlags(remediation.Undo.To("", g.Name), purpose+" (no disk is deleted)", g.Name)
	return warning, blocker.Refused("applications could start with outdated files and write to them").Below(differences).With(ReadDiskFix(back), anyway)
}

// mountDifferences describes each mount in which an old system disk is not known to be as the Spec says.
func mountDifferences(g *assess.Guest, back *assess.RetainedDisk) (texts []string) {
	had, known := g.MountsOn(back)
	lacksDisk := func(slot string) bool { return !hasDiskAfterUndo(g, slot) }
	for _, c := range g.Disks().MountChanges(had, lacksDisk) {
		mount := setting.Parse(c)
		slot := mount.Device
		from := c.GetFrom()
		to := c.GetTo()
		switch {
		case !known:
			texts = append(texts, fmt.Sprintf("it is unknown whether the old system disk mounts %s at %s", slot, to))
		case mount.Repeats:
			texts = append(texts, fmt.Sprintf("the VM has no data disk %s for %s", slot, to))
		case mount.Op == setting.Add:
			texts = append(texts, fmt.Sprintf("the old system disk does not mount %s at %s", slot, to))
		case mount.Op == setting.Modify:
			texts = append(texts, fmt.Sprintf("the old system disk mounts %s at %s, but the Spec says %s", slot, from, to))
		case !lacksDisk(slot):
			texts = append(texts, fmt.Sprintf("the old system disk mounts %s at %s, but the Spec no longer has that mount", slot, from))
		}
	}
	return texts
}

// mountsAfterUndo returns the changes that follow the boot of an old system disk. They repeat its mounts, and end those
// that have left the Spec, because k3s could wait for them. Any other change is left to an apply, which can move files.
func mountsAfterUndo(g *assess.Guest, back *assess.RetainedDisk) (changes []*homelabv1.Change) {
	had, known := g.MountsOn(back)
	if !known {
		had = g.Disks().WantedMounts()
	}

	for _, c := range g.Disks().MountChanges(had, func(string) bool { return true }) {
		switch mount := setting.Parse(c); {
		case !mount.HasNewValue():
			changes = append(changes, c)
		case mount.HasOldValue() && hasDiskAfterUndo(g, mount.Device):
			c.To = c.GetFrom()
			changes = append(changes, c)
		}
	}
	return changes
}

func hasDiskAfterUndo(g *assess.Guest, slot string) bool {
	return g.Disks().Has(slot) || slices.Contains(g.Disks().Waiting(), slot)
}
