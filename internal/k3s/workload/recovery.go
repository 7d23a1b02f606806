package workload

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// The stages of a recovery.
const (
	Recovered = homelabv1.Recovery_RECOVERY_BACK
	Starting  = homelabv1.Recovery_RECOVERY_STARTING
	Failing   = homelabv1.Recovery_RECOVERY_FAILING
	NeedsNode = homelabv1.Recovery_RECOVERY_NEEDS_NODE
)

// Owner holds the parts of a workload's own object that we need. CloudNativePG calls its replicas instances.
type Owner struct {
	Metadata metadata
	Spec     struct {
		Replicas, Instances *int
		Template            struct {
			Spec struct {
				NodeName string
				Volumes  []podVolume
			}
		}
		Strategy struct {
			Type          string
			RollingUpdate struct{ MaxSurge json.RawMessage } // a number or a percentage
		}
	}
	Status struct {
		Conditions             conditions
		ReadyReplicas          int
		DesiredNumberScheduled int // of a DaemonSet
	}
	// Unreadable says why nothing is known of the object. It then counts neither as scaled down nor as deleted.
	Unreadable string `json:"-"`
}

// AddOwners adds a list of Deployments or StatefulSets.
func (c *Cluster) AddOwners(kind string, owners []Owner) {
	for _, o := range owners {
		c.Owners[appsID(kind, o.Metadata.Namespace, o.Metadata.Name)] = o
	}
}

// LackingPods returns the workloads that have fewer pods than were Ready before. Only their own objects tell whether they
// were scaled down, or cannot create pods.
func (c *Cluster) LackingPods(moved []*homelabv1.Workload) (ids []ID) {
	moved = slices.Clone(moved)
	for _, p := range c.releasedPods() {
		moved = append(moved, p.releasedFrom())
	}

	all := c.podsByWorkload()
	for _, w := range moved {
		pods, before := awaitedPods(w, all[IDOf(w)])
		if len(filterPods(pods, (*Pod).isLive)) < before {
			ids = append(ids, IDOf(w))
		}
	}
	return ids
}

// awaitedPods returns those of a workload's pods that count for its recovery, and how many were Ready before. A DaemonSet needs a
// pod on each of the same Nodes again.
func awaitedPods(w *homelabv1.Workload, pods []*Pod) (awaited []*Pod, before int) {
	if w.GetKind() != DaemonSet {
		return pods, int(w.GetReadyBefore())
	}

	return filterPods(pods, func(p *Pod) bool {
		return slices.ContainsFunc(w.GetNodes(), func(node string) bool {
			meantForNode := p.Spec.NodeName == "" && p.Spec.Affinity.NodeAffinity.Required.selects(&Node{Metadata: nodeMetadata{Name: node}})
			return meantForNode || p.Spec.NodeName == node
		})
	}), len(w.GetNodes())
}

// States returns the recovery state of each workload.
func (c *Cluster) States(moved []*homelabv1.Workload) (states []*homelabv1.WorkloadState) {
	all := c.podsByWorkload()
	for _, w := range moved {
		states = append(states, c.workloadState(w, all[IDOf(w)]))
	}
	return states
}

// lacksFiles reports whether a pod is down, and needs one of the LostClaims.
func (c *Cluster) lacksFiles(p *Pod) bool {
	return !c.isServing(p) && slices.ContainsFunc(p.Spec.Volumes, func(v podVolume) bool {
		return slices.Contains(c.LostClaims, p.Metadata.Namespace+"/"+v.PersistentVolumeClaim.ClaimName)
	})
}

// expectedReady returns how many of a workload's awaited pods must be Ready.
func (c *Cluster) expectedReady(w *homelabv1.Workload, pods []*Pod) int {
	awaited, before := awaitedPods(w, pods)
	owner := c.Owners[IDOf(w)]
	replicas := cmp.Or(owner.Spec.Replicas, owner.Spec.Instances)

	switch {
	case owner.Unreadable != "":
		return before
	case !owner.Metadata.DeletionTimestamp.IsZero():
		return 0
	case replicas != nil:
		return min(*replicas, before)
	}
	uncreated := max(0, owner.Status.DesiredNumberScheduled-len(pods))
	return min(len(awaited)+uncreated, before) // an operator may replace a pod only after it has terminated
}

func (c *Cluster) workloadState(w *homelabv1.Workload, all []*Pod) *homelabv1.WorkloadState {
	pods, _ := awaitedPods(w, all)
	ready := filterPods(pods, c.isServing)
	expected := c.expectedReady(w, all) - len(filterPods(pods, c.lacksFiles))
	if len(ready) >= expected {
		return &homelabv1.WorkloadState{Workload: w, Recovery: Recovered, OnlyNode: c.onlyNode(ready)}
	}

	recovery, why := c.whyMissing(w, pods, expected-len(ready))
	return &homelabv1.WorkloadState{Workload: w, Recovery: recovery, Reason: fmt.Sprintf("%d of %d pods Ready; %s", len(ready), expected, why)}
}

// onlyNode returns the Node that several replicas share although they could be spread, or "". Operators place their own pods.
func (c *Cluster) onlyNode(replicas []*Pod) string {
	nodes := nodesOf(replicas)
	if len(replicas) < 2 || len(nodes) > 1 || replicas[0].isManagedByOperator() || !c.canMove(replicas[0], &homelabv1.Outage{Nodes: nodes}) {
		return ""
	}
	return nodes[0]
}

// whyMissing returns the recovery stage of a workload that lacks Ready pods, and the reason.
func (c *Cluster) whyMissing(w *homelabv1.Workload, pods []*Pod, missing int) (homelabv1.Recovery, string) {
	var starting, withoutNode, failing, ending []*Pod
	for _, p := range pods {
		switch {
		case c.isServing(p):
		case c.lacksNode(p):
			withoutNode = append(withoutNode, p)
		case p.isTerminating():
			ending = append(ending, p)
		case p.failureReason() != "" && !c.deservesRestart(p):
			failing = append(failing, p)
		default:
			starting = append(starting, p)
		}
	}

	nodeAway := slices.ContainsFunc(w.GetNodes(), func(name string) bool { return c.node(name) != nil && !c.node(name).isSchedulable() })
	// A StatefulSet creates no further pod while one is Pending, so one unschedulable pod can hold back several.
	onlyLacksNodes := len(withoutNode) >= missing || (len(withoutNode) > 0 && len(failing) == 0)
	switch {
	case nodeAway && len(withoutNode) >= missing:
		return NeedsNode, c.whyNotServing(withoutNode[0])
	case len(starting) > 0:
		return Starting, c.whyNotServing(starting[0])
	case nodeAway && onlyLacksNodes:
		return NeedsNode, c.whyNotServing(withoutNode[0])
	case len(failing)+len(withoutNode) > 0:
		return Failing, c.whyNotServing(slices.Concat(failing, withoutNode)[0])
	case len(ending) > 0:
		return Starting, c.whyNotServing(ending[0])
	case nodeAway && w.GetKind() == DaemonSet:
		return NeedsNode, "its node is down"
	}

	owner := c.Owners[IDOf(w)]
	if owner.Unreadable != "" {
		return Failing, withMessage("the workload cannot be read", owner.Unreadable)
	}
	failure := owner.Status.Conditions.get("ReplicaFailure")
	return Failing, withMessage(cmp.Or(failure.Reason, "no new pod was created"), failure.Message)
}

// deservesRestart reports whether a crashed pod has not started since the pod of another workload became Ready. The crash may only
// have been for lack of that workload, and the kubelet's back-off lasts up to five minutes.
func (c *Cluster) deservesRestart(p *Pod) bool {
	started := p.crashedStart()
	own, _ := p.workload()
	return !started.IsZero() && slices.ContainsFunc(c.Pods, func(other *Pod) bool {
		if other.Status.Conditions.get("Ready").LastTransitionTime.Before(started) {
			return false
		}
		id, ok := other.workload()
		return ok && id != own && c.isServing(other)
	})
}

// lacksNode reports whether a pod is unschedulable, or its Node is down.
func (c *Cluster) lacksNode(p *Pod) bool {
	if p.Spec.NodeName == "" {
		return p.isUnschedulable()
	}
	return !c.node(p.Spec.NodeName).isReady()
}

// whyNotServing says why a pod serves no requests.
func (c *Cluster) whyNotServing(p *Pod) string {
	if node := p.Spec.NodeName; node != "" && !c.node(node).isReady() {
		return p.Metadata.Name + ": node " + node + " is not Ready"
	}
	return p.Metadata.Name + ": " + cmp.Or(p.failureReason(), c.lastWarning(p), p.progressText())
}

// Awaited returns the workloads for which waiting can help.
func Awaited(states []*homelabv1.WorkloadState) []*homelabv1.WorkloadState {
	return xslices.Without(states, func(s *homelabv1.WorkloadState) bool {
		return s.GetRecovery() == Recovered || s.GetRecovery() == NeedsNode
	})
}

// AnyStarting reports whether a pod of one of the workloads is starting.
func AnyStarting(states []*homelabv1.WorkloadState) bool {
	return slices.ContainsFunc(states, func(s *homelabv1.WorkloadState) bool { return s.GetRecovery() == Starting })
}
