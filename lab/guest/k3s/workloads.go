package k3s

import (
	"cmp"
	"slices"
	"time"
)

// workloads are all pods, Deployments and budgets. Their rules do no I/O, and read no clock.
type workloads struct {
	Pods        []*pod           `json:"pods,omitempty"`
	Deployments []*deployment    `json:"deployments,omitempty"`
	Budgets     []*budget        `json:"budgets,omitempty"`
	Services    []*service       `json:"services,omitempty"`
	Policies    []*networkPolicy `json:"policies,omitempty"`
	Serial      int              `json:"serial,omitempty"` // of the next pod
}

// cluster is the input of the workloads' rules.
type cluster struct {
	now     time.Time
	nodes   []node
	volumes []localVolume
	coreDNS bool
	// leasesStale means that the API has just come back, so a Node may only seem unreachable.
	leasesStale bool
}

func (c cluster) node(name string) (node, bool) {
	i := slices.IndexFunc(c.nodes, func(n node) bool { return n.Meta.Name == name })
	if i < 0 {
		return node{}, false
	}
	return c.nodes[i], true
}

// apiObject is an object of the API with metadata.
type apiObject interface{ metadata() *meta }

// find returns the object with the key NAMESPACE/NAME.
func find[T apiObject](objects []T, key string) (object T, found bool) {
	i := slices.IndexFunc(objects, func(o T) bool { return o.metadata().key() == key })
	if i < 0 {
		return object, false
	}
	return objects[i], true
}

func without[T apiObject](objects []T, key string) []T {
	return filter(objects, func(o T) bool { return o.metadata().key() != key })
}

// filter never returns nil, which would be null in JSON.
func filter[T any](all []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(append([]T{}, all...), func(v T) bool { return !wanted(v) })
}

// reconcile does what Kubernetes' controllers, its scheduler and the kubelets would have done by now.
func (w *workloads) reconcile(c cluster) {
	w.deployCoreDNS(c)
	w.runPods(c) // a lost pod counts even if its replacement is Ready at once

	creators := map[string]bool{}
	for _, d := range w.Deployments {
		creators[d.Meta.UID] = true
		w.syncReplicas(d, c.now)
		schedule(w.podsOf(d.Meta), c)
	}
	for _, b := range filter(w.Budgets, (*budget).hasOwnPods) {
		creators[b.Meta.UID] = true
		w.coverNodes(b, c)
	}

	for _, p := range w.Pods {
		if p.Lab.Creator != "" && !creators[p.Lab.Creator] {
			p.terminate(c.now)
		}
	}

	w.runPods(c)
	for _, b := range w.Budgets {
		b.Status = w.budgetStatus(b)
	}
}

// runPods updates the status of all pods, and of their Deployments.
func (w *workloads) runPods(c cluster) {
	w.Pods = slices.DeleteFunc(w.Pods, func(p *pod) bool { return p.isGone(c) })
	for _, p := range w.Pods {
		p.updateStatus(c)
	}
	for _, d := range w.Deployments {
		d.updateStatus(w.podsOf(d.Meta), filter(filter(w.Pods, d.hasReleased), w.isEndpoint))
	}
}

// podsOf returns the pods of a Deployment or budget that are not terminating, oldest first.
func (w *workloads) podsOf(creator meta) []*pod {
	return filter(w.Pods, func(p *pod) bool { return p.Lab.Creator == creator.UID && !p.isTerminating() })
}

// addPod adds a pod with Kubernetes' defaults. No pod finishes here, so a pod may be created as finished.
func (w *workloads) addPod(p *pod, now time.Time) {
	p.APIVersion = "v1"
	p.Kind = "Pod"
	p.Meta.stamp(now)
	p.Meta.Deleted = nil
	p.Meta.Grace = nil

	p.Spec.RestartPolicy = cmp.Or(p.Spec.RestartPolicy, "Always")
	p.Spec.GraceSeconds = cmp.Or(p.Spec.GraceSeconds, new(defaultGraceSeconds))
	if len(p.Spec.Containers) == 0 {
		p.Spec.Containers = []container{{Name: "main", Mounts: mountAll(p.Spec.Volumes)}}
	}
	if !p.isFinished() {
		p.Status = podStatus{Phase: phasePending}
	}

	p.Lab.Serial = w.Serial
	w.Serial++
	w.Pods = append(w.Pods, p)
}
