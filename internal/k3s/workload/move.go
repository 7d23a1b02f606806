package workload

import (
	"encoding/json"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// A move replaces a pod without a failed request, and without a change of its Deployment:
//
//  1. The pod is released: its HashLabel becomes ReleasedLabel. Its ReplicaSet creates another pod, and its Services still select it.
//  2. When enough other replicas are Ready, the pod is isolated: it loses the labels that its Services select.
//  3. RoutingTime after the EndpointSlices have dropped it, the pod is evicted.
//
// The pod carries the record of its move, so any later run can finish or undo the move.
const (
	HashLabel     = "pod-template-hash"
	ReleasedLabel = "homelab/released"

	moveAnnotation = "homelab/move"
	// Argo CD would prune a pod that has its tracking label and no owner.
	argoAnnotation = "argocd.argoproj.io/sync-options"
)

// RoutingTime is how long the proxies may need to follow an EndpointSlice. Traefik applies one change in two seconds.
const RoutingTime = 5 * time.Second

// move is the content of moveAnnotation.
type move struct {
	Ready  int       `json:"ready"`            // the Deployment's Ready pods at the release
	Labels k3s.Patch `json:"labels,omitempty"` // those that the isolation has removed
	Argo   *string   `json:"argo,omitempty"`   // the pod's own argoAnnotation
}

func (p *Pod) moveRecord() (m move) {
	_ = json.Unmarshal([]byte(p.Metadata.Annotations[moveAnnotation]), &m) // a pod that an earlier release has moved has none
	return m
}

func (m move) annotations() k3s.Patch {
	text, _ := json.Marshal(m) // numbers and strings always encode
	return k3s.Patch{moveAnnotation: new(string(text)), argoAnnotation: new("Prune=false")}
}

func (p *Pod) isReleased() bool { return p.Metadata.Labels[ReleasedLabel] != "" }

// Isolated reports whether a released pod has left its Services, and is not evicted yet.
func (p *Pod) Isolated() bool { return p.isReleased() && p.isLive() && len(p.moveRecord().Labels) > 0 }

// releasedFrom returns the Deployment of a released pod. A ReplicaSet gives its pods the generateName DEPLOYMENT-HASH-.
func (p *Pod) releasedFrom() *homelabv1.Workload {
	name := strings.TrimSuffix(p.Metadata.GenerateName, "-"+p.Metadata.Labels[ReleasedLabel]+"-")
	return appsID(Deployment, p.Metadata.Namespace, name).Workload(max(1, p.moveRecord().Ready), []string{p.Spec.NodeName})
}

// releasedPods returns the released pods that are not evicted yet.
func (c *Cluster) releasedPods() []*Pod {
	return filterPods(c.Pods, func(p *Pod) bool { return p.isReleased() && p.Metadata.GenerateName != "" && !p.isTerminating() })
}

// PlanMoves says what becomes of the released pods of all Nodes.
func (c *Cluster) PlanMoves() (plan EvictionPlan) {
	all := c.podsByWorkload()
	for _, p := range c.releasedPods() {
		c.continueMove(&plan, p, all[IDOf(p.releasedFrom())])
	}
	return plan
}

// continueMove adds the next step for a released pod. others are the pods that its Deployment has now.
func (c *Cluster) continueMove(plan *EvictionPlan, p *Pod, others []*Pod) {
	w := p.releasedFrom()
	state := c.workloadState(w, others)
	unscheduled := filterPods(others, (*Pod).isUnschedulable)
	rejected := c.Owners[IDOf(w)].Status.Conditions.get("ReplicaFailure").Status == "True" // by a quota, for example
	noRoom := rejected || (len(unscheduled) > 0 && state.GetRecovery() != Starting)

	// A drain does not wait for the replacement if enough other replicas serve.
	replicas := int(w.GetReadyBefore())
	spare := c.isDraining(p) && len(filterPods(others, c.isServing)) >= max(1, replicas-maxConcurrentEvictions(replicas))
	replaced := state.GetRecovery() == Recovered

	switch {
	case p.isFinished():
		plan.Changes = append(plan.Changes, p.Evict())
	case (replaced || spare) && len(c.blockingBudgets(p)) == 0:
		c.retirePod(plan, p)
	case p.Isolated():
		plan.Changes = append(plan.Changes, p.Reconnect())
	case replaced: // its budget sets the pace
	case noRoom:
		plan.Changes = append(plan.Changes, p.restoreChange())
		plan.Unschedulable = append(plan.Unschedulable, state)
	default:
		plan.Await = append(plan.Await, state)
	}
}

// retirePod takes a released pod that is no longer needed out of its Services. One pod of a budget goes at a time, because a dry
// run does not use the budget up.
func (c *Cluster) retirePod(plan *EvictionPlan, p *Pod) {
	await := func(reason string) {
		plan.Await = append(plan.Await, &homelabv1.WorkloadState{Workload: p.releasedFrom(), Recovery: Starting, Reason: reason})
	}

	for _, b := range c.Budgets {
		switch {
		case !b.selectedBeforeIsolation(p):
		case c.countsTooMany(&b):
			plan.Changes = append(plan.Changes, b.refreshChange())
			await("its PodDisruptionBudget still counts a pod that has left")
			return
		case !c.isNext(&b, p):
			await("another pod of its PodDisruptionBudget leaves first")
			return
		}
	}

	switch isolation := c.findIsolation(p); {
	case p.Isolated() && c.isEndpoint(p):
		await("the old pod is still an endpoint of its Service")
	case p.Isolated(), len(isolation) == 0:
		plan.Retire = append(plan.Retire, p)
	default:
		plan.Changes = append(plan.Changes, p.isolateChange(isolation))
	}
}

// isNext reports whether a released pod is the one that leaves its budget next. All drains choose the same pod.
func (c *Cluster) isNext(b *Budget, p *Pod) bool {
	queue := filterPods(c.releasedPods(), func(other *Pod) bool {
		return b.selectedBeforeIsolation(other) && c.isDraining(other) == c.isDraining(p)
	})
	return p.Isolated() || queue[0] == p
}

func (c *Cluster) isDraining(p *Pod) bool {
	return !c.node(p.Spec.NodeName).isSchedulable()
}
