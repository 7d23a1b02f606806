package decide

import (
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// The planner sees no pods, so pods that come and go change no plan. The plan only marks the steps that terminate pods, and
// the steps that wait for their workloads.

// PodTermination says how a decision treats the pods that it terminates on its guest's Node.
type PodTermination struct {
	// Guarded is false for a repair and for guests stop, which wait for no workload.
	Guarded bool
	// KeepsBudgets is true if pods that cannot be evicted prevent even a restart.
	KeepsBudgets bool
	// LostClaims lack their files afterwards.
	LostClaims []string
	// RetainedMounts are the folders whose data disks the guest has again after a recreation.
	RetainedMounts []string
	// OnlyServer is nil unless the pods can wait for their worker.
	OnlyServer *homelabv1.OnlyServer
}

// guardWorkloads marks the decisions that stop pods, and waits for the workloads of each node that comes back.
// separated has the claims that lose their disk, by guest.
func guardWorkloads(p *planner, separated map[string][]string) {
	unusable := sync.OnceValue(p.UnusableClaims)
	for _, d := range p.result.Decisions {
		if d.Blocked.Blocks() || (!d.drains() && !stopsUndrained(p, d)) {
			continue
		}
		if p.Desired.Operation.Is(assess.OpStop) {
			d.Pods = &PodTermination{}
			continue
		}

		repair := p.policy.heal || d.Cause == Unhealthy || d.Guest.Condition.Health == assess.Unhealthy
		d.Pods = &PodTermination{
			Guarded:      !repair,
			KeepsBudgets: p.Spec.K3s.RespectsBudgets(p.Desired.Operation.InWindow()) && !p.Desired.IgnoreBudgets[d.Guest.Name],
		}
		if d.Kind == Recreate || d.Kind == Delete {
			d.Pods.LostClaims, _ = claimsOnDisk(p, d.Guest, diskslot.System)
		}
		if d.Kind == Recreate || d.Kind == Undo {
			d.Pods.RetainedMounts = retainedMounts(p, d)
		}
		d.Pods.LostClaims = slices.Concat(d.Pods.LostClaims, separated[d.Guest.Name], unusable())

		comesBack := d.IsRollingInterruption() || p.joins(d.Guest)
		if !repair && comesBack {
			awaitWorkloads(p, d.Outcome(), d.Cause)
		}
		if !repair && (comesBack || d.Kind == MoveOut || p.Desired.Operation.Reboot() != nil) {
			d.Pods.OnlyServer = findOnlyServer(p, d.Guest)
		}
	}
}

// retainedMounts returns the folders whose files are all on a data disk that stays in use. The files below a mount that has failed
// are on the system disk.
func retainedMounts(p *planner, d *Decision) []string {
	disks := d.Guest.Disks()
	var retained, others []string
	for slot, mount := range disks.Mounts() {
		if disks.Has(slot) && !disks.MountFailed(slot) && !fateOfDataDisk(p, d, slot).Blocks() {
			retained = append(retained, mount)
		} else {
			others = append(others, mount)
		}
	}

	slices.Sort(retained)
	return slices.DeleteFunc(retained, func(mount string) bool {
		return slices.ContainsFunc(others, func(other string) bool { return diskslot.Overlap(mount, other) })
	})
}

// findOnlyServer returns the only server of a worker's cluster, and the memory of both. It returns nil for other guests.
func findOnlyServer(p *planner, worker *assess.Guest) *homelabv1.OnlyServer {
	server := anyServer(p)
	if server == nil || !worker.Want.IsWorker() || p.CordonedByOthers(worker) {
		return nil
	}
	for _, n := range p.Cluster.Nodes {
		if n.GetServer() && n != p.Node(server) {
			return nil
		}
	}

	total := worker.System().GetTotalMemoryBytes()
	only := &homelabv1.OnlyServer{Node: server.Want.NodeName(), NeededBytes: total - worker.System().GetAvailableMemoryBytes()}
	wanted := server.Want.Memory.Bytes
	shrinks := wanted > 0 && wanted < server.VM.GetMemoryBytes() && p.actsOn(server)
	if total > 0 && !shrinks {
		only.AvailableBytes = server.System().GetAvailableMemoryBytes()
	}
	return only
}

// awaitLeftoverWorkloads waits for the workloads of the nodes that an interrupted apply or upgrade has left cordoned. A plan that
// stops further pods needs no such step, because it waits for those workloads before it stops any.
func awaitLeftoverWorkloads(p *planner) {
	applies := p.Desired.Operation == nil || p.Desired.Operation.Is(assess.OpUpgrade)
	stopsPods := slices.ContainsFunc(p.result.Decisions, func(d *Decision) bool { return d.Pods != nil })
	if !applies || p.policy.heal || stopsPods {
		return
	}

	for _, g := range p.guests {
		if p.has(g, FinishRestart, Uncordon) && g.Condition.Health != assess.Unhealthy {
			awaitWorkloads(p, g, Interrupted)
		}
	}
}

func (d *Decision) drains() bool {
	beforeRestart := d.Restarting != nil && d.Restarting.DrainVia != nil
	beforeLeaving := d.Departure != nil && (d.Departure.Drains || d.Departure.DrainsItself)
	return d.Kind == Drain || beforeRestart || beforeLeaving
}

// stopsUndrained reports whether a decision terminates the pods of a working Node without a drain, because no other Node could
// take them, or because a person stops the guest.
func stopsUndrained(p *planner, d *Decision) bool {
	inSequence := d.IsRollingInterruption() && (d.Disrupts == StopsVM || d.Kind == MoveFiles)
	withHost := d.Kind == Stop && d.Cause == HostDrained && !p.has(d.Guest, Drain)
	byName := d.Kind == Stop && d.Cause == Requested && p.Desired.Operation.Is(assess.OpStop)
	if !inSequence && !withHost && !byName {
		return false
	}
	return d.Guest.Condition.Health == assess.Healthy && p.InCluster(d.Guest) && anyServer(p) != nil
}

func awaitWorkloads(p *planner, g *assess.Guest, cause Cause) {
	if (g.Want.IsK3sNode() || p.updatesK3s(g)) && !p.has(g, AwaitWorkloads) {
		p.add(Decision{Guest: g, Kind: AwaitWorkloads, Cause: cause})
	}
}
