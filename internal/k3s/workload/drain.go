package workload

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// Drain decides in which order the pods leave a Node once the EvictionPlan is done. A pod that cannot move is down until its Node is
// back, so it stops last. A pod with data in a hostPath is not evicted for a restart. If only k3s restarts, only the released pods leave.
type Drain struct {
	Node   string
	Outage *homelabv1.Outage
	// AfterCordon is the cluster after the cordon. A pod that comes later tolerates the cordon, and so would its replacement.
	AfterCordon *Cluster
	// Unschedulable are the workloads whose replacements have turned out not to fit.
	Unschedulable []ID
}

// PodsToEvictFirst returns the pods that must be gone before any pod stops that gets no replacement, and those of the latter that a
// budget blocks.
func (d *Drain) PodsToEvictFirst(c *Cluster) RemainingPods {
	if d.Outage.GetKeepsContainers() {
		return d.RemainingPods(c, filterPods(d.podsOn(c, d.Node), (*Pod).isReleased), nil)
	}
	return d.podsBefore(c, d.lastPods(c, func(p *Pod) bool { return !c.movesAway(p, d.Outage) }))
}

// PodsToEvictNext adds the pods that wait for their worker. They may take long to terminate, and the pods that cannot move keep
// serving meanwhile.
func (d *Drain) PodsToEvictNext(c *Cluster) RemainingPods {
	return d.podsBefore(c, d.lastPods(c, func(p *Pod) bool { return !c.movesAway(p, d.Outage) && !c.fitsOnlyServer(p, d.Outage) }))
}

// podsBefore returns the pods that the Node's last pods wait for, and those of the last pods that a budget blocks.
func (d *Drain) podsBefore(c *Cluster, last []*Pod) RemainingPods {
	waitsForOthers := len(podsOnNodes(last, []string{d.Node})) > 0

	pods := filterPods(d.podsOn(c, d.Outage.GetNodes()...), func(p *Pod) bool {
		if slices.Contains(last, p) && len(c.eventuallyBlockingBudgets(p, last)) == 0 {
			return false
		}
		return p.Spec.NodeName == d.Node || (waitsForOthers && c.node(p.Spec.NodeName).isReady())
	})
	return d.RemainingPods(c, pods, last)
}

// AllPods returns the pods that are left on the Node. Storage pods are omitted while an application may need them.
func (d *Drain) AllPods(c *Cluster) RemainingPods {
	pods := d.podsOn(c, d.Node)
	if slices.ContainsFunc(d.podsOn(c, d.Outage.GetNodes()...), c.needsStorage) {
		pods = filterPods(pods, func(p *Pod) bool { return !p.mayServeVolumes() || len(c.blockingBudgets(p)) > 0 })
	}
	return d.RemainingPods(c, pods, nil)
}

func (d *Drain) podsOn(c *Cluster, nodes ...string) []*Pod {
	before := podsOnNodes(d.AfterCordon.Pods, nodes)
	return filterPods(podsOnNodes(c.Pods, nodes), func(p *Pod) bool {
		return !p.isFinished() && !p.belongsToNode() && slices.ContainsFunc(before, p.is)
	})
}

// lastPods returns the pods of the outage that stay on their Node, and the storage pods that they may need.
func (d *Drain) lastPods(c *Cluster, stays func(*Pod) bool) []*Pod {
	pods := filterPods(d.podsOn(c, d.Outage.GetNodes()...), func(p *Pod) bool { return c.node(p.Spec.NodeName).isReady() })
	pinned := filterPods(pods, func(p *Pod) bool { return d.getsNoReplacement(p) || stays(p) })
	if !slices.ContainsFunc(pinned, c.needsStorage) {
		return pinned
	}

	// Longhorn's budget allows a disruption only when no pod on the Node uses a volume. Those pods stop once nothing else is awaited.
	storage := filterPods(pods, (*Pod).mayServeVolumes)
	isBlocked := func(p *Pod) bool { return len(c.eventuallyBlockingBudgets(p, pinned)) > 0 }
	isAwaited := func(p *Pod) bool { return !p.mayServeVolumes() && (!slices.Contains(pinned, p) || isBlocked(p)) }
	if slices.ContainsFunc(storage, isBlocked) && !slices.ContainsFunc(pods, isAwaited) {
		pinned = slices.DeleteFunc(pinned, c.needsStorage)
	}
	return append(pinned, filterPods(storage, func(p *Pod) bool { return !slices.Contains(pinned, p) })...)
}

func (d *Drain) getsNoReplacement(p *Pod) bool {
	id, _ := p.workload()
	bare := p.controller().Kind == "" && !p.isReleased()
	return bare || slices.Contains(d.Unschedulable, id)
}

// needsStorage reports whether an application has a volume that other pods may serve.
func (c *Cluster) needsStorage(p *Pod) bool {
	return !p.mayServeVolumes() && slices.ContainsFunc(c.Volumes, func(v Volume) bool {
		return p.usesVolume(&v) && v.Spec.Local == nil && v.Spec.HostPath == nil
	})
}

func (p *Pod) mayServeVolumes() bool {
	return !p.HasClaim() && (p.isManagedByOperator() || p.hasStoragePriority())
}

func (p *Pod) hasStoragePriority() bool { return p.Spec.Priority >= k3s.StoragePriority }
