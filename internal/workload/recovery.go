package workload

import (
	"cmp"
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// The stages of a recovery.
const (
	Back      = homelabv1.Recovery_RECOVERY_BACK
	Starting  = homelabv1.Recovery_RECOVERY_STARTING
	Failing   = homelabv1.Recovery_RECOVERY_FAILING
	NeedsNode = homelabv1.Recovery_RECOVERY_NEEDS_NODE
)

// Owner holds the parts of a workload's own object that we need. CloudNativePG calls its replicas instances.
type Owner struct {
	Metadata metadata
	Spec     struct{ Replicas, Instances *int }
	Status   struct{ Conditions conditions }
	// Unreadable says why nothing is known of the object. It then counts neither as scaled down nor as deleted.
	Unreadable string `json:"-"`
}

// LackingPods returns the workloads that have fewer pods than were Ready before. Only their own objects tell whether they
// were scaled down, or cannot create pods.
func (c *Cluster) LackingPods(moved []*homelabv1.Workload) (ids []ID) {
	all := c.byWorkload()
	for _, w := range moved {
		if len(filter(all[IDOf(w)], (*Pod).live)) < int(w.GetReadyBefore()) {
			ids = append(ids, IDOf(w))
		}
	}
	return ids
}

// States returns how far each workload is.
func (c *Cluster) States(moved []*homelabv1.Workload) (states []*homelabv1.WorkloadState) {
	all := c.byWorkload()
	for _, w := range moved {
		states = append(states, c.state(w, all[IDOf(w)]))
	}
	return states
}

// expected returns how many pods of a workload must be Ready.
func (c *Cluster) expected(w *homelabv1.Workload, pods []*Pod) int {
	wanted := len(pods) // an operator may replace a pod only after its end
	owner := c.Owners[IDOf(w)]
	if owner.Unreadable != "" {
		return int(w.GetReadyBefore())
	}
	if replicas := cmp.Or(owner.Spec.Replicas, owner.Spec.Instances); replicas != nil {
		wanted = *replicas
	}
	if !owner.Metadata.DeletionTimestamp.IsZero() {
		return 0
	}
	return min(wanted, int(w.GetReadyBefore()))
}

func (c *Cluster) state(w *homelabv1.Workload, pods []*Pod) *homelabv1.WorkloadState {
	ready := len(filter(pods, c.serves))
	expected := c.expected(w, pods)
	if ready >= expected {
		return &homelabv1.WorkloadState{Workload: w, Recovery: Back}
	}
	recovery, why := c.whyMissing(w, pods, expected-ready)
	return &homelabv1.WorkloadState{Workload: w, Recovery: recovery, Reason: fmt.Sprintf("%d of %d pods Ready; %s", ready, expected, why)}
}

// whyMissing judges a workload that lacks a number of Ready pods.
func (c *Cluster) whyMissing(w *homelabv1.Workload, pods []*Pod, missing int) (homelabv1.Recovery, string) {
	var starting, homeless, failing, ending []*Pod
	for _, p := range pods {
		switch {
		case c.serves(p):
		case c.lacksNode(p):
			homeless = append(homeless, p)
		case p.terminating():
			ending = append(ending, p)
		case p.failure() != "":
			failing = append(failing, p)
		default:
			starting = append(starting, p)
		}
	}
	nodeAway := slices.ContainsFunc(w.GetNodes(), func(name string) bool { return c.node(name) != nil && !c.node(name).open() })
	// A StatefulSet creates no further pod while one is Pending, so one unschedulable pod can hold back several.
	onlyHomeless := len(homeless) >= missing || (len(homeless) > 0 && len(failing) == 0)
	switch {
	case nodeAway && len(homeless) >= missing:
		return NeedsNode, c.describe(homeless[0])
	case len(starting) > 0:
		return Starting, c.describe(starting[0])
	case nodeAway && onlyHomeless:
		return NeedsNode, c.describe(homeless[0])
	case len(failing)+len(homeless) > 0:
		return Failing, c.describe(slices.Concat(failing, homeless)[0])
	case len(ending) > 0:
		return Starting, c.describe(ending[0])
	}
	owner := c.Owners[IDOf(w)]
	if owner.Unreadable != "" {
		return Failing, withMessage("its object cannot be read", owner.Unreadable)
	}
	failure := owner.Status.Conditions.get("ReplicaFailure")
	return Failing, withMessage(cmp.Or(failure.Reason, "no new pod was created"), failure.Message)
}

// lacksNode reports whether no Node takes a pod, or its Node is down.
func (c *Cluster) lacksNode(p *Pod) bool {
	if p.Spec.NodeName == "" {
		return p.unschedulable()
	}
	return !c.node(p.Spec.NodeName).ready()
}

// describe says why a pod takes no requests.
func (c *Cluster) describe(p *Pod) string {
	if node := p.Spec.NodeName; node != "" && !c.node(node).ready() {
		return p.Metadata.Name + ": Node " + node + " is not Ready"
	}
	return p.Metadata.Name + ": " + cmp.Or(p.failure(), p.progress())
}

// Awaited returns the workloads for which waiting can help.
func Awaited(states []*homelabv1.WorkloadState) []*homelabv1.WorkloadState {
	return slices.DeleteFunc(slices.Clone(states), func(s *homelabv1.WorkloadState) bool {
		return s.GetRecovery() == Back || s.GetRecovery() == NeedsNode
	})
}

// AnyStarting reports whether a pod of one of the workloads is on its way.
func AnyStarting(states []*homelabv1.WorkloadState) bool {
	return slices.ContainsFunc(states, func(s *homelabv1.WorkloadState) bool { return s.GetRecovery() == Starting })
}
