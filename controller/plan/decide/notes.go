package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/capacity"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// noteGuests adds the remarks about each guest. Every guest ends up with a decision or a note.
func noteGuests(p *planner) {
	for _, g := range p.guests {
		refuseLostDisks(p, g)
		if !p.actsOn(g) && !p.isBlocked(g) {
			text := "healthy"
			if g.Want.IsStandby() {
				text = "standby"
			}
			if g.Condition.Signal == assess.SignalDiskMissing {
				text = g.Condition.Reason
			}
			p.noteOn(g.Name, g.Want.Host, blocker.Unchanged(text))
		}

		if g.Want.IsStandby() && g.VM.GetPower() == homelabv1.Power_POWER_RUNNING {
			p.noteOn(g.Name, g.Want.Host, blocker.Warning("the guest is running, but the Spec says state: stopped").With(remediation.Stop.To("to stop it", g.Name)))
		}
		if g.Condition.Warning.Blocks() {
			p.noteOn(g.Name, g.Want.Host, g.Condition.Warning)
		}
		if reason := p.CheckDeclaration(g); reason.Blocks() && g.Want.K3s == nil {
			p.noteOn(g.Name, g.Want.Host, reason.As(blocker.Warning))
		}
		noteDrift(p, g)
		noteLookalikes(p, g)
		warnOfJobsWithFormerVMID(p, g)
	}
}

// noteDrift notes the differences from the Spec that an apply does not correct.
func noteDrift(p *planner, g *assess.Guest) {
	if g.VM == nil || g.VM.GetHalfBuilt() || !fact.IsYes(g.VM.GetReadable()) || g.Situation == assess.Unfinished {
		return
	}
	has := int(g.VM.GetVmid())
	wanted := g.Want.VMID
	if wanted != 0 && has != wanted {
		reason := blocker.Refused(fmt.Sprintf("VMID %d -> %d is not possible: a VMID cannot change", has, wanted))
		if slices.Contains(g.Record.FormerVMIDs, int32(wanted)) {
			reason = blocker.Warning(fmt.Sprintf("the guest was restored as VM %d, but the Spec still says %d", has, wanted))
		}
		p.note(g, reason.With(p.SetKeyFix("", "guests."+g.Name+".vmid", fmt.Sprint(has))))
	}
	if d := p.Drift(g).Unmanaged(); len(d) > 0 {
		p.note(g, blocker.Info("differs from the Spec: "+strings.Join(d, ", ")))
	}
	for _, v := range p.Drift(g).SkippedChanges() {
		p.note(g, v)
	}
}

// noteLookalikes warns of other VMs that have the guest's mark or name.
func noteLookalikes(p *planner, g *assess.Guest) {
	if g.AwaitsTakeBack() {
		return
	}

	for _, other := range g.Renumbered {
		vmid := fmt.Sprint(other.VM.GetVmid())
		p.noteOn(g.Name, other.Host, blocker.Warning("the restored VM "+vmid+" is not taken back, because the guest has another VM or newer disks; the copy has the guest's address and must not run").With(
			assess.RetireVMFix(other.Host, "the copy", vmid, g.Name)))
	}

	isRenumbered := func(at inventory.Place) bool {
		return slices.ContainsFunc(g.Renumbered, func(other inventory.RenumberedVM) bool { return other.VM == at.VM })
	}
	for _, other := range xslices.Without(g.WithoutAbandoned(p.Fleet.Copies[g.Name]), isRenumbered) {
		p.noteOn(g.Name, other.Host, blocker.Warning(fmt.Sprintf("VM %d%s has a copy of this guest's ownership marker: %s", other.VM.GetVmid(), assess.InBrackets(other.VM.GetName()), other.Owner.Why)))
	}
	if g.VM == nil {
		return
	}
	for _, other := range xslices.Without(p.Fleet.Named[g.Name], isRenumbered) {
		p.noteOn(g.Name, other.Host, blocker.Warning(fmt.Sprintf("VM %d on %s has the same name: %s", other.VM.GetVmid(), other.Host, other.WhyNotOurs())))
	}
}

// noteHosts notes unreachable hosts that no guest's note mentions, and volumes without a VM, which would block a
// later creation.
func noteHosts(p *planner) {
	withGuests := map[string]bool{}
	for _, g := range p.guests {
		withGuests[g.Want.Host] = true
	}

	for _, h := range p.Fleet.SortedHosts {
		switch {
		case !h.Want.Enabled:
		case h.Removed:
			if !withGuests[h.Name] {
				p.noteHost(h.Name, blocker.Info("removed from the fleet, but still in the Spec ("+p.KeyPosition("hosts."+h.Name)+")"))
			}
		case h.Obs == nil:
			if !withGuests[h.Name] {
				p.noteHost(h.Name, blocker.Skipped(h.UnreachableReason(p.Now)))
			}
		case len(h.Obs.GetLeftoverVmids()) > 0:
			p.noteHost(h.Name, blocker.Info("orphaned volumes with VMID "+blocker.JoinVMIDs(h.Obs.GetLeftoverVmids())))
		}
	}
}

// noteDropped notes our VMs that are no longer in the Spec.
func noteDropped(p *planner) {
	noteOwnerless(p)
	for name, there := range p.Fleet.Ours {
		at := there[0]
		if guest, placeholder := assess.GuestOfPlaceholder(name); placeholder && p.InNoSpec(guest) && !p.freesPlaceholder(at.VM) && !p.renamesPlaceholder(at.VM) {
			slots := assess.SlotsOf(assess.PlaceholderVM{VM: at.VM}.Disks())
			text := fmt.Sprintf("data disks are retained in placeholder VM %d%s", at.VM.GetVmid(), assess.InBrackets(strings.Join(slots, ", ")))
			p.noteOn(guest, at.Host, blocker.Info(text))
		}
	}

	for name, open := range p.Work.Intents {
		if p.IsDroppedAndHalfBuilt(name) && !p.Desired.Operation.IsTeardown() && len(p.byGuest[name]) == 0 {
			id := open[0].Intent.GetIdentity()
			p.noteOn(name, open[0].Host.Name, blocker.Info(fmt.Sprintf("no longer in the Spec; the creation of VM %d was interrupted", id.GetVmid())).With(remediation.ClearOrphans.To("to delete the incomplete VM")))
		}
	}

	for name, host := range p.DroppedHosts() {
		started := func(g *assess.Guest) bool { return g.Name == name && p.startsGuest(g) }
		if p.Deletes(name) || slices.ContainsFunc(p.Quorum.Voters, started) {
			continue
		}

		reason := p.WhyDropped(name)
		if p.Desired.Operation.IsTeardown() { // the teardown is incomplete
			reason = reason.As(blocker.Refused)
		}
		p.noteOn(name, host, reason)
	}
}

// noteOwnerless notes the guests that --prune or destroy skips, because they may be another Spec's.
func noteOwnerless(p *planner) {
	const why = "not deleted, because it is unknown which Spec owns this guest"
	for _, name := range p.Desired.Ownerless {
		reason := blocker.Skipped
		if op := p.Desired.Operation; op != nil && !op.All {
			reason = blocker.Info
		}
		if there := p.Fleet.Ours[name]; len(there) > 0 {
			p.noteOn(name, there[0].Host, reason(why).With(remediation.Manual("if the guest belongs to another Spec, apply that Spec's file"), remediation.Delete.To("to delete it", name)))
		} else if hasDisks := len(p.RetainedDisksOf(name))+len(p.Fleet.Ours[assess.PlaceholderName(name)]) > 0; hasDisks && p.Desired.Operation != nil {
			p.noteOn(name, "", reason(why).With(remediation.Orphans.To("to see its disks, and how to delete them")))
		}
	}
}

// noteOutdated names the guests that were created from an older image.
func noteOutdated(p *planner) {
	var names []string
	for _, g := range p.guests {
		if p.Images.Outdated(g) && !p.has(g, Recreate) && !g.Want.IsStandby() {
			names = append(names, g.Name)
		}
	}
	if len(names) > 0 {
		p.noteFleet(blocker.Info("created from an older image: " + blocker.JoinFirst(names, 5)).With(remediation.RecreateOutdated.To("to recreate them from the current image")))
	}
}

// warnOfMemory warns of the hosts whose memory is short. An apply does so for the hosts of all guests, and anything else
// only where it starts one.
func warnOfMemory(p *planner) {
	all := p.Desired.Operation == nil && !p.policy.heal
	seen := map[*inventory.Host]bool{nil: true}
	for _, g := range p.guests {
		if seen[g.Host] || (!all && !p.startsGuest(g)) {
			continue
		}
		seen[g.Host] = true
		if text := p.capacity.MemoryWarning(g.Host); text != "" {
			warning := blocker.Warning(text)
			warning.Cause = homelabv1.Cause_CAUSE_STANDING
			p.noteHost(g.Host.Name, warning)
		}
	}
}

// warnOfThinStorages warns of the overcommitted storages on which the plan creates or enlarges disks.
func warnOfThinStorages(p *planner) {
	commitments := capacity.ThinCommitments{}
	for _, d := range p.result.Decisions {
		switch {
		case d.Blocked.Blocks():
		case d.Creation != nil:
			addThinCommitments(commitments, d, d.Creation.Clone == homelabv1.CloneKind_CLONE_KIND_LINKED)
		case d.Kind == Migrate:
			addThinCommitments(commitments, d, false)
		case d.Kind == Change && !p.has(d.Guest, Migrate) && (setsKey(d.Changes, "disk") || setsKey(d.Changes, "dataDisks")):
			addThinCommitments(commitments, d, d.Guest.VM.GetLinkedClone())
		}
	}
	commitments.Warn(p.Fleet.SortedHosts, func(h *inventory.Host, text string) { p.noteHost(h.Name, blocker.Warning(text)) })
}

// addThinCommitments adds the disks that a guest has after a decision, less those that are on the same storage before it.
func addThinCommitments(commitments capacity.ThinCommitments, d *Decision, linked bool) {
	before := d.Guest
	g := d.Outcome()
	add := func(kind string, linked bool, size int64, has *homelabv1.Disk) {
		storage, _ := g.Host.Want.Storage(kind)
		stays := before.Host == g.Host || g.Host.Storages[has.GetStorage()].GetShared()
		if d.Creation == nil && has != nil && stays {
			storage = has.GetStorage()
		}
		if stays && has.GetStorage() == storage {
			size -= has.GetSizeBytes()
		}
		commitments.Add(g.Host, storage, linked, size)
	}

	add(assess.KindDisks, linked, g.Want.Disk, before.Disks().System())
	for _, disk := range g.Want.DataDisks {
		has := cmp.Or(assess.DiskAt(before.VM.GetDisks(), disk.Slot), assess.DiskAt(before.Disks().InPlaceholder(), disk.Slot))
		add(disk.Storage, false, disk.Size, has)
	}
}

// The fixes that several rules offer.

// thenApply follows a note about something that a later plan does.
var thenApply = remediation.Apply.To("then")

// waitFix returns the next step of waiting for something that has no known end.
func waitFix(text string) remediation.Fix { return remediation.Wait(time.Time{}, text) }

// WakeFix returns the fix that gets an unhealthy guest going again with its disk.
func WakeFix(purpose string, g *assess.Guest) remediation.Fix {
	if s := g.Condition.Signal; g.Off() && s != assess.SignalPanicked && s != assess.SignalInternalError {
		return remediation.Start.To(purpose, g.Name)
	}
	return remediation.Restart.To(purpose, g.Name)
}

// eventLogFix returns the next step that shows a guest's event log.
func eventLogFix(g *assess.Guest) remediation.Fix { return remediation.Why.To("to see why", g.Name) }

// undoFix returns the fix for an interrupted command that has left a guest without its system disk.
func undoFix(guest string) remediation.Fix {
	return remediation.Undo.To("to restore the disk", guest)
}

// explainNoVM refuses work on a guest that has no VM.
func explainNoVM() blocker.Reason {
	return blocker.Refused("the guest has no VM").With(remediation.Apply.To("to create it"))
}

// explainNoCluster refuses work on a cluster that does not exist yet.
func explainNoCluster() blocker.Reason {
	return blocker.Refused("there is no cluster yet").With(remediation.Apply.To("to create it"))
}

// withDestroyFlags returns a command with the flags that discard the disks of guests.
func withDestroyFlags(w remediation.Fix, purpose string, guests ...string) remediation.Fix {
	w.Purpose = purpose
	for _, name := range guests {
		w.Args = append(w.Args[:len(w.Args):len(w.Args)], "--destroy", name)
	}
	return w
}

// requestedCommand returns the command of this plan, as far as it may destroy guests that nobody has named.
func requestedCommand(p *planner) remediation.Fix {
	op := p.Desired.Operation
	switch {
	case op.Is(assess.OpRecreateOutdated):
		return remediation.RecreateOutdated.To("", op.NamedGuests()...)
	case op.Is(assess.OpRestore):
		return remediation.Restore.To("", op.Snapshot.GetName())
	case op.Is(assess.OpForgetCluster):
		return remediation.NewCluster.To("")
	case op.Is(assess.OpDestroy):
		return remediation.Destroy.To("")
	}
	return remediation.Apply.To("")
}

// warnOfLostFiles names the user's files that a recreation leaves on the old disk. For a k3s that another tool has installed,
// CheckReproducible refuses such a recreation.
func warnOfLostFiles(p *planner) {
	for _, d := range p.result.Decisions {
		if d.Kind != Recreate || d.Blocked.Blocks() || d.Guest.Installation() != nil {
			continue
		}
		if files := d.Guest.LostFiles(); len(files) > 0 {
			p.note(d.Guest, blocker.Warning("the new VM will not have these files, unless you add them to cloudInit.write_files:\n  "+strings.Join(files, "\n  ")))
		}
	}
}

// noteRestoredCluster says that the run changes which cluster is recorded.
func noteRestoredCluster(p *planner) {
	if p.HasClusterToRecord() {
		p.noteFleet(blocker.Warning("the servers run another cluster than the recorded one, as after a restore of their VMs; the controller records the running cluster"))
	}
}
