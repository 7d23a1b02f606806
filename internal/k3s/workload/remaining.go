package workload

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/text/human"
)

// killTime is how long after a pod's grace period the kubelet may need to kill it, and to report that.
const killTime = 10 * time.Second

// RemainingPods are the pods that a drain has not removed yet, each as NAMESPACE/NAME.
type RemainingPods struct {
	// Blocked are the pods whose eviction Budgets prevent. Terminating pods are already evicted. Evictable are all others.
	Blocked, Terminating, Evictable []string
	Budgets                         []string
	Evictions                       []Change // of the Evictable pods
	// InProgress is true if one of the pods is about to leave: it is within its grace period, or its budget is about to allow that.
	InProgress bool
	// NeverLeave is true if no longer wait would remove all the pods.
	NeverLeave bool
	// RisksData is true if one of the pods may have data that the outage's retained mounts lack.
	RisksData bool
}

// RemainingPods says why pods are still there. stranded are the pods that get no replacement.
func (d *Drain) RemainingPods(c *Cluster, pods, stranded []*Pod) (s RemainingPods) {
	for _, p := range pods {
		var underWay bool
		switch budgets := c.eventuallyBlockingBudgets(p, stranded); {
		case p.isTerminating():
			s.Terminating = append(s.Terminating, p.Path())
			underWay = c.Now.Before(p.Metadata.DeletionTimestamp.Add(killTime))
		case len(budgets) > 0:
			s.Blocked = append(s.Blocked, p.Path())
			underWay = d.isBudgetOpening(c, p)
			s.NeverLeave = s.NeverLeave || !c.mayBudgetOpen(p, d.Outage)
			for _, b := range budgets {
				s.Budgets = append(s.Budgets, b.Metadata.path())
			}
		case c.staysInPlace(p, d.Outage):
			continue // it stops with its Node
		default:
			s.Evictable = append(s.Evictable, p.Path())
			s.Evictions = append(s.Evictions, p.Evict())
		}
		s.InProgress = s.InProgress || (underWay && c.node(p.Spec.NodeName).isReady())
		s.RisksData = s.RisksData || !c.isDataRetained(p, d.Outage)
	}

	s.Budgets = distinct(s.Budgets)
	return s
}

// WereAwaited reports whether an earlier wait has given up on each pod, and for the same reason. That is no longer true when progress
// begins, as for a storage pod whose last user has stopped.
func (p RemainingPods) WereAwaited(before RemainingPods) bool {
	if p.InProgress && !before.InProgress {
		return false
	}
	return isSubset(p.Blocked, before.Blocked) && isSubset(p.Terminating, before.Terminating) && isSubset(p.Evictable, before.Evictable)
}

func isSubset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(name string) bool { return !slices.Contains(all, name) })
}

// Pods returns all remaining pods.
func (p RemainingPods) Pods() []string { return slices.Concat(p.Blocked, p.Terminating, p.Evictable) }

// String says in one line which pods stay, and why.
func (p RemainingPods) String() string {
	var parts []string
	if len(p.Blocked) > 0 {
		parts = append(parts, fmt.Sprintf("PodDisruptionBudget %s prevents the eviction of %s", abbreviateNames(p.Budgets), abbreviateNames(p.Blocked)))
	}
	if len(p.Terminating) > 0 {
		parts = append(parts, "still terminating: "+abbreviateNames(p.Terminating))
	}
	if len(p.Evictable) > 0 {
		parts = append(parts, "not evicted: "+abbreviateNames(p.Evictable))
	}
	return strings.Join(parts, "; ")
}

// Advice returns a further line that says how to inspect the first budget, or "" if no budget blocks an eviction.
func (p RemainingPods) Advice() string {
	if len(p.Budgets) == 0 {
		return ""
	}
	namespace, name, _ := strings.Cut(p.Budgets[0], "/")
	return fmt.Sprintf("\nto see the allowed disruptions: kubectl -n %s describe pdb %s", namespace, name)
}

// maxNames is how many objects one line names.
const maxNames = 5

func abbreviateNames(names []string) string { return human.Abbreviate(names, maxNames) }
