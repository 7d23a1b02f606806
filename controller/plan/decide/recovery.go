package decide

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/setting"
)

// Recovery waits for nothing that it does not need. In a restore, a rejoin or a repair, k3s comes back first, with the Spec's
// version and settings, the addresses and the existing mounts. The guest's other changes follow in the same plan. Those that
// would interrupt a node without the cluster's state are left to the next apply.

// awaitsRejoin reports whether a guest has lost the cluster's state or is about to, and keeps its disk.
func awaitsRejoin(st *assess.State, g *assess.Guest) bool {
	lostCluster := !g.Record.Lifecycle().InCluster() && (g.Record.ClusterDiscarded || st.UnfinishedRestore() != "")
	return wasNode(g) && (lostCluster || st.Desired.Operation.Is(assess.OpRejoin))
}

func wasNode(g *assess.Guest) bool { return g.Want.IsK3sNode() && g.VM != nil && !g.NeverJoined() }

// explainPendingRejoin returns the note about a change that is left to the next apply.
func explainPendingRejoin(what string) blocker.Reason {
	return blocker.Info(what + " is postponed until the node has rejoined the cluster").With(thenApply)
}

// isNewMount reports whether a node can go on without a change of its mounts.
func isNewMount(g *assess.Guest, c *homelabv1.Change) bool {
	mount := setting.Parse(c)
	return mount.HasNewValue() && !mount.Repeats && !g.Disks().MountFailed(mount.Device)
}

// postponeNewMounts drops the new mounts of a node that awaits its rejoin. Its pods may fill their folders as soon as it is back,
// and moving those files interrupts the node.
func postponeNewMounts(p *planner, g *assess.Guest, changes []*homelabv1.Change, tell bool) []*homelabv1.Change {
	waiting, now := partition(changes, func(c *homelabv1.Change) bool { return awaitsRejoin(p.State, g) && isNewMount(g, c) })
	if tell && len(waiting) > 0 {
		p.note(g, explainPendingRejoin(ChangeTexts(waiting)))
	}
	return now
}

// withSurvivorsFirst orders the nodes for a restore. Those that are running need not wait for a new VM.
func withSurvivorsFirst(p *planner, nodes []*assess.Guest) []*assess.Guest {
	running, others := partition(nodes, func(g *assess.Guest) bool { return awaitsRejoin(p.State, g) && g.Situation == assess.Booted })
	return append(running, others...)
}

// deferChanges moves the changes that a recovery does not need behind that recovery.
func deferChanges(p *planner, g *assess.Guest) {
	comesBack := p.joins(g) || p.startsGuest(g) || p.updatesK3s(g)
	if !comesBack || !wasNode(g) || g.Condition.Health == assess.Healthy || p.has(g, Create, Recreate, Undo) {
		return
	}

	mounts := takeNewMounts(p, g)
	if d := p.lastDecision(g, func(d *Decision) bool { return d.Kind == Change }); d != nil {
		first, later := partition(d.Changes, func(c *homelabv1.Change) bool { return precedesRecovery(p, g, c) })
		d.Changes = first
		d.Recovery = BeforeRecovery
		if len(later) > 0 {
			p.record(&Decision{Guest: g, Kind: Change, Cause: d.Cause, Recovery: AfterRecovery, Changes: later})
		}
	}
	if len(mounts) > 0 {
		p.record(&Decision{Guest: g, Kind: Mount, Cause: Missing, Recovery: AfterRecovery, Mounts: mounts})
	}
}

// takeNewMounts removes the new mounts from the decisions for a node, and returns them. A guest that joins as a new node
// gets its mounts first, or its k3s would write into the bare folders.
func takeNewMounts(p *planner, g *assess.Guest) (all []*homelabv1.Change) {
	if !g.Record.Lifecycle().InCluster() || p.has(g, Restart, Migrate, MoveFiles) || len(g.Disks().InterruptedMoves()) > 0 {
		return nil
	}
	for _, d := range p.byGuest[g.Name] {
		added, existing := partition(d.Mounts, func(c *homelabv1.Change) bool { return isNewMount(g, c) })
		d.Mounts = existing
		all = append(all, added...)
	}
	return all
}

// precedesRecovery reports whether a change is made first: the recovery may need it, or it takes effect when this plan starts
// the VM.
func precedesRecovery(p *planner, g *assess.Guest, c *homelabv1.Change) bool {
	parsed := setting.Parse(c)
	mountsIt := func(d *Decision) bool {
		return slices.Contains(SettingsOf(d.Mounts), diskslot.MountSetting(c.GetSetting()))
	}
	switch {
	case parsed.Is(setting.NIC, setting.Gateway), p.lastDecision(g, mountsIt) != nil:
		return true
	case parsed.IsInGuest():
		return false
	}

	mayCureFullDisk := setting.Parse(c).ResizesDataDisk() && fact.IsNo(g.Probe.GetK3S().GetProvided())
	return mayCureFullDisk || !g.NotStopped() || p.has(g, Restart, Migrate, MoveFiles)
}

func partition[T any](all []T, matches func(T) bool) (matching, others []T) {
	for _, one := range all {
		if matches(one) {
			matching = append(matching, one)
		} else {
			others = append(others, one)
		}
	}
	return matching, others
}
