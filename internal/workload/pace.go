package workload

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// EvictionPlan is what must happen before all pods that are left on the Nodes of an outage may end together.
type EvictionPlan struct {
	// Evict are the replicas that go ahead now. Drains of several Nodes choose the same ones from the same state.
	Evict []*Pod
	// Await are the workloads that keep their remaining replicas until a successor is Ready.
	Await []*homelabv1.WorkloadState
	// NoRoom are the workloads that lose their last Ready pods, because the scheduler has found no Node for a successor.
	NoRoom []*homelabv1.WorkloadState
}

// Done reports whether the remaining pods may end.
func (p EvictionPlan) Done() bool { return len(p.Evict)+len(p.Await) == 0 }

// PlanEvictions lets the replicas of each workload leave one after the other. Of a large workload several go at a time, but fewer than
// half. All other pods stay meanwhile, because a successor may need them to start.
func (c *Cluster) PlanEvictions(moved []*homelabv1.Workload, away []string) (pace EvictionPlan) {
	all := c.byWorkload()
	for _, w := range moved {
		pods := all[IDOf(w)]
		ready := filter(pods, c.serves)
		ending := onNodes(ready, away)
		expected := c.expected(w, pods)
		spare := max(1, (expected-1)/2) - (expected - len(ready))
		if len(ending) == 0 || len(ending) <= spare {
			continue
		}
		mayGoAhead := func(p *Pod) bool { return c.mayGoAhead(p, away) }
		switch state := c.state(w, pods); state.GetRecovery() {
		case Back:
			ahead := filter(ending, mayGoAhead)
			pace.Evict = append(pace.Evict, ahead[:min(spare, len(ahead))]...)
		case NeedsNode:
			if len(ending) == len(ready) {
				pace.NoRoom = append(pace.NoRoom, state)
			}
		default:
			pace.Await = append(pace.Await, state)
		}
	}
	return pace
}

// mayGoAhead reports whether a pod can be evicted now, and its successor can run elsewhere. A closed budget sets its own pace.
func (c *Cluster) mayGoAhead(p *Pod, away []string) bool {
	return c.canMove(p, away) && len(c.keptBy(p)) == 0
}

// Cordoned reports whether none of the Nodes takes new pods.
func (c *Cluster) Cordoned(nodes []string) bool {
	return !slices.ContainsFunc(nodes, func(name string) bool { return c.node(name).open() })
}

// Returned reports whether a workload has a pod on the Nodes that was not there in an earlier state, although they were cordoned
// then. Such a workload names its Node or tolerates the cordon, so evicting its pods one by one would never end.
func (c *Cluster) Returned(w *homelabv1.Workload, nodes []string, earlier *Cluster) bool {
	before := onNodes(earlier.Pods, nodes)
	return slices.ContainsFunc(onNodes(c.Pods, nodes), func(p *Pod) bool {
		id, _ := p.workload()
		return id == IDOf(w) && !slices.ContainsFunc(before, p.is)
	})
}

func (p *Pod) is(other *Pod) bool {
	return p.Metadata.UID == other.Metadata.UID && p.Path() == other.Path()
}
