package pods

import (
	"cmp"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

// group is a pod's place in the order. The groups are those of the kubelet's shutdown.
type group int

const (
	application group = iota
	storage
	critical
)

func (g group) String() string {
	return [...]string{"applications", "storage and other pods", "critical pods"}[g]
}

type pod struct {
	uid, sandbox string
	name         string // namespace/name
	address      string // set only for a hook that needs it
	group        group
	hasClaim     bool
	grace        time.Duration
	containers   []container
	sidecars     []container // they stop after the other containers
}

func groupByPriority(priority int) group {
	switch {
	case priority >= k3s.CriticalPriority:
		return critical
	case priority >= k3s.StoragePriority:
		return storage
	}
	return application
}

// groupByVolumes places a pod whose priority is unknown. Any pod without a claim may serve the claims of others.
func groupByVolumes(namespace string, hasClaim bool) group {
	switch {
	case hasClaim:
		return application
	case namespace == "kube-system":
		return critical
	}
	return storage
}

func filterPods(pods []*pod, keep func(*pod) bool) []*pod {
	return xslices.Filter(pods, func(p *pod) bool { return keep(p) })
}

func applicationPods(running []*pod) []*pod {
	return filterPods(running, func(p *pod) bool { return p.group == application })
}

// withDependants returns the pods with those uids, and all pods of earlier groups that have a claim.
func withDependants(running []*pod, uids []string) []*pod {
	last := application
	for _, p := range running {
		if slices.Contains(uids, p.uid) {
			last = max(last, p.group)
		}
	}
	return filterPods(running, func(p *pod) bool { return slices.Contains(uids, p.uid) || (p.hasClaim && p.group < last) })
}

// firstGroup returns the pods that stop next, the longest grace period first.
func firstGroup(pods []*pod) []*pod {
	first := critical
	for _, p := range pods {
		first = min(first, p.group)
	}
	next := filterPods(pods, func(p *pod) bool { return p.group == first })
	slices.SortFunc(next, func(a, b *pod) int { return cmp.Or(cmp.Compare(b.grace, a.grace), cmp.Compare(a.name, b.name)) })
	return next
}
