package decide

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
)

// warnOfSeparatedClaims names each claim that the plan separates from its files, with their place and the way back. It
// returns those claims by guest.
func warnOfSeparatedClaims(p *planner) map[string][]string {
	type disk struct{ guest, slot string }
	warned := map[disk]bool{}
	separated := map[string][]string{}
	for _, d := range p.result.Decisions {
		g := d.Guest
		switch {
		case d.Blocked.Blocks():
			continue
		case d.Kind == Init:
			warnOfClaimsOfOldCluster(p)
		case d.Kind == FreePlaceholder:
			warnOfDestroyedClaims(p, d.PlaceholderVM.Guest, d.PlaceholderVM.Host, d.PlaceholderVM.VM.GetVmid())
		case d.Kind == FreeDataDisks && len(g.Placeholders) > 0:
			warnOfDestroyedClaims(p, g.Name, g.Host.Name, g.Placeholder.VMID)
		case d.Kind == Undo && d.Swap.Outgoing != nil:
			claims := p.LiveClaimsOn(g, diskslot.System)
			warnOfClaimsOnOldDisk(p, g, claims)
			separated[g.Name] = append(separated[g.Name], claims...)
		}
		if g == nil || g.VM == nil || len(g.Disks().Mounts()) == 0 {
			continue
		}

		for _, slot := range slices.Sorted(maps.Keys(g.Disks().Mounts())) {
			if fate := fateOfDataDisk(p, d, slot); fate.Blocks() && !warned[disk{g.Name, slot}] {
				warned[disk{g.Name, slot}] = true
				separated[g.Name] = append(separated[g.Name], warnOfClaims(p, g, slot, fate)...)
			}
		}
	}
	return separated
}

// fateOfDataDisk says what a decision does to the volumes on a mounted data disk. It is zero if they stay in use.
func fateOfDataDisk(p *planner, d *Decision, slot string) blocker.Reason {
	const inPlaceholder = "they remain on that disk, in a placeholder VM"

	g := d.Guest
	from := g.Disks().Mounts()[slot]
	to := g.Disks().WantedMounts()[slot]
	remounts := d.Kind == Recreate || d.Kind == Undo || slices.Contains(SettingsOf(slices.Concat(d.Mounts, d.Moves)), diskslot.MountSetting(slot))
	releases := d.Offline != nil && slices.Contains(SettingsOf(d.Offline.Released), slot)

	var fate blocker.Reason
	switch op := p.Desired.Operation; {
	case d.Kind == Delete && op != nil && op.DataDisks:
		claims, _ := claimsOnDisk(p, g, slot)
		return blocker.Warning("they are destroyed too" + describeArchives(p, claims))
	case d.Kind == Delete && op.Is(assess.OpDestroy):
		return blocker.Warning(inPlaceholder + ", but a new cluster will not know them").With(remediation.RestoreSnapshot("to get them back later"))
	case d.Kind == Delete:
		return blocker.Warning(inPlaceholder).With(p.ReturnDiskFix(g, slot, from))
	case d.Kind == Recreate && g.SpecEntry != nil && g.SpecEntry.NodeName() != g.Want.NodeName() && from == to:
		return blocker.Warning("no pod can use them, because they remain bound to node " + g.Want.NodeName() + " (set k3s.name to keep that name)")
	case from == to, !remounts && !releases:
		return blocker.Reason{}
	case !slices.Contains(g.Disks().Wanted(), slot):
		fate = blocker.Warning("the pods lose their files; " + inPlaceholder)
	case to == "":
		fate = blocker.Warning("the pods lose their files, which remain on that disk")
	default:
		fate = blocker.Warning("the pods lose their files, which are then in " + to)
	}

	fate.Cause = homelabv1.Cause_CAUSE_UNMOUNTS_CLAIMS
	return fate.With(p.ReturnDiskFix(g, slot, from))
}

// warnOfClaims says what becomes of the volumes on a data disk, and returns their claims.
func warnOfClaims(p *planner, g *assess.Guest, slot string, fate blocker.Reason) []string {
	all, _ := claimsOnDisk(p, g, slot)
	if len(all) == 0 {
		return nil
	}

	p.note(g, fate.WithPrefix(fmt.Sprintf("data disk %s has persistent volumes (%s); ", slot, strings.Join(all, ", "))))
	live := p.LiveClaimsOn(g, slot)
	if len(live) > 0 && fate.Cause == homelabv1.Cause_CAUSE_UNMOUNTS_CLAIMS {
		p.requireConfirmation(g.Name)
	}
	return live
}

func warnOfClaimsOnOldDisk(p *planner, g *assess.Guest, claims []string) {
	if len(claims) > 0 {
		p.note(g, blocker.Warning("persistent volumes ("+strings.Join(claims, ", ")+") remain on the old system disk, which does not expire while Kubernetes has them").With(
			remediation.Status.To("afterwards, to see how to get them back")))
	}
}

// warnOfDestroyedClaims names the claims whose files are destroyed with a placeholder VM.
func warnOfDestroyedClaims(p *planner, guest, host string, vmid int32) {
	var claims []string
	for _, v := range p.VolumesRetainedIn(host, vmid) {
		claims = append(claims, words.VolumeName(v))
	}
	if len(claims) > 0 {
		p.noteOn(guest, host, blocker.Warning(fmt.Sprintf("VM %d has the files of %s, which afterwards only a backup can bring back%s", vmid,
			strings.Join(claims, ", "), describeArchives(p, claims))))
	}
}
