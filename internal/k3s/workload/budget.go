package workload

import (
	"encoding/json"
	"slices"
	"strconv"
)

// Budget holds the parts of a PodDisruptionBudget that we need.
type Budget struct {
	Metadata metadata
	Spec     struct {
		Selector                   *selector
		MinAvailable               json.RawMessage // a number, or a percentage in quotes
		UnhealthyPodEvictionPolicy string
	}
	Status struct {
		ObservedGeneration                                               int64
		DisruptionsAllowed, CurrentHealthy, DesiredHealthy, ExpectedPods int
	}
}

// selector is a label selector. A nil selector matches nothing.
type selector struct {
	MatchLabels      map[string]string
	MatchExpressions []requirement
}

func (s *selector) matches(labels map[string]string) bool {
	return s != nil && hasLabels(labels, s.MatchLabels) && areAllMet(s.MatchExpressions, labels)
}

func (b *Budget) selects(p *Pod) bool {
	return b.Metadata.Namespace == p.Metadata.Namespace && b.Spec.Selector.matches(p.Metadata.Labels)
}

// selectedBeforeIsolation reports whether the budget selected a pod before its isolation.
func (b *Budget) selectedBeforeIsolation(p *Pod) bool {
	return b.Metadata.Namespace == p.Metadata.Namespace && b.Spec.Selector.matches(p.labelsAfter(p.moveRecord().Labels))
}

// countsTooMany reports whether the status of a budget includes a pod that has left it.
func (c *Cluster) countsTooMany(b *Budget) bool {
	healthy := filterPods(c.Pods, func(p *Pod) bool { return b.selects(p) && p.isLive() && p.hasReadyCondition() })
	return b.Status.CurrentHealthy > len(healthy)
}

func (b *Budget) isOutdated() bool { return b.Status.ObservedGeneration < b.Metadata.Generation }

// countsFinishedPods reports whether ExpectedPods includes finished pods, such as those that a node's shutdown leaves behind.
// Kubernetes counts the selected pods if minAvailable is a number, and the workload's replicas otherwise.
func (b *Budget) countsFinishedPods() bool {
	_, err := strconv.Atoi(string(b.Spec.MinAvailable))
	return err == nil
}

// allowsUnreadyEviction reports whether a running pod that is not Ready may be evicted without counting as a disruption.
func (b *Budget) allowsUnreadyEviction() bool {
	met := b.Status.DesiredHealthy > 0 && b.Status.CurrentHealthy >= b.Status.DesiredHealthy
	return met || b.Spec.UnhealthyPodEvictionPolicy == "AlwaysAllow"
}

// budgetsOf returns the budgets that count when a pod is evicted.
func (c *Cluster) budgetsOf(p *Pod) (all []*Budget) {
	if !p.isLive() || p.Status.Phase == "Pending" {
		return nil
	}
	for i := range c.Budgets {
		if b := &c.Budgets[i]; b.selects(p) {
			all = append(all, b)
		}
	}
	return all
}

// blockingBudgets returns the budgets that prevent the eviction of a pod now. Kubernetes evicts no pod that has two budgets, even if
// both allow disruptions. An isolated pod reserves its budget, whose status may still count that pod.
func (c *Cluster) blockingBudgets(p *Pod) []*Budget {
	all := c.budgetsOf(p)
	if len(all) != 1 {
		return all
	}
	b := all[0]
	reserved := slices.ContainsFunc(c.Pods, func(other *Pod) bool { return other != p && other.Isolated() && b.selectedBeforeIsolation(other) })
	open := b.Status.DisruptionsAllowed > 0 && !b.isOutdated() && !reserved
	if open || (!p.hasReadyCondition() && b.allowsUnreadyEviction()) {
		return nil
	}
	return all
}

// canAllowDisruption reports whether the budgets that block an eviction will allow it when more pods are Ready. Pods that fit on no
// Node never become Ready, and neither do pods on a Node that is down.
func (c *Cluster) canAllowDisruption(blocking []*Budget) bool {
	if len(blocking) != 1 {
		return false
	}

	b := blocking[0]
	stuck := filterPods(filterPods(c.Pods, b.selects), func(p *Pod) bool {
		if p.isFinished() {
			return b.countsFinishedPods()
		}
		return p.isLive() && c.lacksNode(p)
	})
	return b.isOutdated() || b.Status.ExpectedPods-len(stuck) > b.Status.DesiredHealthy
}

// eventuallyBlockingBudgets is like blockingBudgets, but also returns a budget that would block permanently later, because it has
// more stranded pods than allowed disruptions.
func (c *Cluster) eventuallyBlockingBudgets(p *Pod, stranded []*Pod) []*Budget {
	all := c.budgetsOf(p)
	stranded = filterPods(stranded, c.isServing)
	if len(all) == 1 && slices.Contains(stranded, p) && len(filterPods(stranded, all[0].selects)) > all[0].Status.DisruptionsAllowed {
		return all
	}
	return c.blockingBudgets(p)
}
