package workload

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// An operator can open a budget that Kubernetes alone never would, when it sees a cordon. Longhorn deletes the budget of a storage pod
// once no pod on the Node uses a volume. CloudNativePG switches over to a standby, whose pod the budget then selects. With one
// instance, CloudNativePG does nothing.

// switchoverTime is how long an operator may need to act on a cordon. A switchover of CloudNativePG took 14 s.
const switchoverTime = 30 * time.Second

// mayBudgetOpen reports whether the budget that blocks a pod could ever allow its eviction during a drain.
func (c *Cluster) mayBudgetOpen(p *Pod, o *homelabv1.Outage) bool {
	if c.canAllowDisruption(c.blockingBudgets(p)) {
		return true
	}
	return p.isManagedByOperator() && (p.mayServeVolumes() || c.canMove(p, o) || len(c.standbysOf(p)) > 0)
}

// isBudgetOpening reports whether there is progress toward the eviction of a pod that a budget blocks.
func (d *Drain) isBudgetOpening(c *Cluster, p *Pod) bool {
	switch {
	case c.canAllowDisruption(c.blockingBudgets(p)):
		return true
	case !p.isManagedByOperator():
		return false
	case p.mayServeVolumes():
		return !slices.ContainsFunc(c.Evictable([]string{p.Spec.NodeName}), c.needsStorage)
	}

	standbys := c.standbysOf(p)
	justCordoned := c.Now.Sub(d.AfterCordon.Now) < switchoverTime
	changesRole := func(instance *Pod) bool { return !instance.hasReadyCondition() && instance.failureReason() == "" }
	return len(standbys) > 0 && (justCordoned || changesRole(p) || slices.ContainsFunc(standbys, changesRole))
}

// standbysOf returns the pods of a pod's workload that could take over its role: they run on another Node, outside its budgets.
func (c *Cluster) standbysOf(p *Pod) []*Pod {
	id, _ := p.workload()
	budgets := c.budgetsOf(p)

	return filterPods(c.podsByWorkload()[id], func(other *Pod) bool {
		elsewhere := other.Spec.NodeName != p.Spec.NodeName && c.node(other.Spec.NodeName).isSchedulable()
		return elsewhere && other.isLive() && !slices.ContainsFunc(budgets, func(b *Budget) bool { return b.selects(other) })
	})
}

// Replicated returns the workloads of operators that have several pods with claims, as NAMESPACE/NAME. Such an operator may record
// in Kubernetes which pod is the primary. Owners must have the StatefulSets.
func (c *Cluster) Replicated() (paths []string) {
	for id, pods := range c.podsByWorkload() {
		ofOperator := pods[0].isManagedByOperator() || c.Owners[id].Metadata.controller().isOperator()
		if ofOperator && len(filterPods(pods, (*Pod).HasClaim)) > 1 {
			paths = append(paths, id.Path())
		}
	}
	return distinct(paths)
}
