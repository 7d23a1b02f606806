package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
)

// An empty disk replaces a missing data disk only if that disk is proven lost, and a person has confirmed the guest by name. A restored
// VM needs no confirmation for the disks that the Spec excludes from backups.

// missingSlots returns the slots of the guest's data disks that are neither in its VM nor in its placeholder VM.
func missingSlots(g *assess.Guest) []string {
	if g.HadNoData() {
		return nil
	}
	ds := g.Disks()
	return slices.DeleteFunc(ds.Recorded(), func(slot string) bool {
		// A volume of another VMID in the slot, such as a Kubernetes volume, is not ours to replace.
		return !slices.Contains(ds.Wanted(), slot) || slices.Contains(ds.Returning(), slot) || ds.ForeignAt(slot) != nil
	})
}

// lostSlots returns the slots of the data disks that the guest's VM lacks, and that no placeholder VM has.
func lostSlots(g *assess.Guest) []string {
	return slices.DeleteFunc(g.Disks().Lacking(), func(slot string) bool {
		detached := len(detachedDisks(g, &homelabv1.Change{Setting: slot})) > 0
		return detached || assess.HasDiskAt(g.Disks().InPlaceholder(), slot) || checkRetainedElsewhere(g, []string{slot}).Blocks()
	})
}

// checkEmptyDisks adds to a refusal why the guest gets no empty disks in the slots. It returns the zero Reason if the guest may get them.
func checkEmptyDisks(p *planner, g *assess.Guest, slots []string, refusal blocker.Reason) blocker.Reason {
	doubt := p.CheckDisksLost(g, slots)
	if doubt.Blocks() && p.Desired.OutageAssumed && g.VM == nil { // the disk is not missing yet, so only the doubt is news
		return doubt.WithPrefix("data disk " + strings.Join(slots, ", ") + " could not be replaced: ").With(refusal.Fixes()...)
	}
	if doubt.Blocks() {
		return refusal.And(doubt)
	}

	if isLossConfirmed(p, g) || isLossExpected(p, g, slots) {
		return blocker.Reason{}
	}
	return refusal.With(withDestroyFlags(remediation.Apply.To(""), "to give up its files, and continue with an empty disk", g.Name))
}

// isLossExpected reports whether a VM lacks the disks in the slots because it was just restored, and the Spec excludes them from backups.
func isLossExpected(p *planner, g *assess.Guest, slots []string) bool {
	isSaved := func(slot string) bool { return !slices.Contains(g.Disks().Excluded(), slot) }
	justRestored := g.Restored() || slices.Contains(p.Desired.Restored, g.Name)
	return justRestored && !p.policy.heal && !slices.ContainsFunc(slots, isSaved)
}

// checkOldDisksFound returns why a guest whose old data disks are not found gets no new VM.
func checkOldDisksFound(p *planner, g *assess.Guest) blocker.Reason {
	slots := missingSlots(g)
	if len(slots) == 0 {
		return blocker.Reason{}
	}

	refusal := blocker.Refused("not created, because data disk " + strings.Join(slots, ", ") + " is missing and would be replaced by an empty disk").With(
		remediation.Orphans.To("to look for the disk"))
	return cmp.Or(checkRetainedElsewhere(g, slots), checkEmptyDisks(p, g, slots, refusal))
}

// checkLostDisks returns why the guest's present VM gets no empty disks in place of those that it lacks.
func checkLostDisks(p *planner, g *assess.Guest) blocker.Reason {
	slots := lostSlots(g)
	if len(slots) == 0 {
		return blocker.Reason{}
	}

	attach := remediation.OnHost(g.Host.Name, "to attach the volume (use the VMID in its name)", "qm set VMID --%s VOLUME", slots[0])
	refusal := blocker.Refused(fmt.Sprintf("data disk %s is missing from VM %d, and is not replaced by an empty disk", strings.Join(slots, ", "), g.VMID))
	return checkEmptyDisks(p, g, slots, refusal.With(remediation.Orphans.To("to look for the volume").FollowedBy(attach)))
}

// replacesLostDisks reports whether the guest's present VM may get empty disks in place of those that it has lost.
func replacesLostDisks(p *planner, g *assess.Guest) bool {
	return len(lostSlots(g)) > 0 && !checkLostDisks(p, g).Blocks()
}

// refuseLostDisks says that a guest's VM lacks data disks, which it does not get again as empty ones.
func refuseLostDisks(p *planner, g *assess.Guest) {
	if g.Blocked.Blocks() || p.has(g, Create, Recreate) || p.blockReason(g, Recreate).Blocks() {
		return
	}
	if reason := checkLostDisks(p, g); reason.Blocks() && coversGuest(p, g) {
		p.block(g, Attach, reason)
	}
}

// warnOfEmptyDisks has the replacement of lost data disks confirmed by name, and offers their backup first.
func warnOfEmptyDisks(p *planner, g *assess.Guest, slots []string) {
	if len(slots) == 0 {
		return
	}
	if isLossExpected(p, g, slots) {
		warnOfExcludedDisk(p, g, strings.Join(slots, ", "))
		return
	}

	text := "data disk " + strings.Join(slots, ", ") + " is lost, and is replaced by an empty disk (--destroy " + g.Name + ")"
	var claims []string
	for _, v := range p.CoverageOf(g.Name) {
		if slices.Contains(slots, v.GetSlot()) {
			claims = append(claims, words.VolumeName(v))
		}
	}

	noteLostVolumes(p, g)
	p.note(g, blocker.Warning(text+describeArchives(p, claims)))
	p.requireConfirmation(g.Name)
}

func warnOfExcludedDisk(p *planner, g *assess.Guest, slots string) {
	p.note(g, blocker.Warning("data disk "+slots+" is excluded from backups, and comes back empty"))
}
