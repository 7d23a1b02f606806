package workload

import (
	"cmp"
	"maps"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// Impacts returns what outages would cost, one after the other. If a drain leaves one Node, later outages find the moved pods there.
func (c *Cluster) Impacts(outages []*homelabv1.Outage) (all []*homelabv1.Impact) {
	expected := *c
	for _, o := range outages {
		all = append(all, expected.Impact(o))
		expected.Pods = expected.podsAfter(o)
	}
	return all
}

func (c *Cluster) podsAfter(o *homelabv1.Outage) []*Pod {
	target := c.onlyOtherNode(o.GetNodes())
	if target == nil || !o.GetDrained() {
		return c.Pods
	}

	pods := slices.Clone(c.Pods)
	for _, p := range c.Evictable(o.GetNodes()) {
		returns := c.leavesOnlyServer(o) && !p.isCritical()
		if c.movesAway(p, o) && !returns {
			moved := *p
			moved.Spec.NodeName = target.Metadata.Name
			pods[slices.Index(pods, p)] = &moved
		}
	}
	return pods
}

// Impact returns what an outage would cost now.
func (c *Cluster) Impact(o *homelabv1.Outage) *homelabv1.Impact {
	impact := &homelabv1.Impact{Outage: o, UsesOnlyServer: c.leavesOnlyServer(o) && c.StopsPods(o)}
	all := c.podsByWorkload()
	for _, id := range slices.SortedFunc(maps.Keys(all), compareIDs) {
		c.addWorkload(impact, id, all[id])
	}

	var evicted []*Pod
	for _, p := range c.Evictable(o.GetNodes()) {
		id, _ := p.workload()
		switch owner := p.controller(); {
		case o.GetKeepsContainers() && !p.isReleased():
			continue
		case id.Kind == Deployment && slices.Contains(impact.GetSurging(), id.Path()):
			continue // the budget allows the eviction once the replacement pod is Ready
		case p.isReleased():
			c.addReleased(impact, p, all)
		case owner.Kind == "":
			impact.BarePods = append(impact.BarePods, p.Path())
		case owner.Kind == "Job" && p.failureReason() == "":
			impact.Jobs = distinct(append(impact.Jobs, p.Metadata.Namespace+"/"+owner.Name))
		}
		evicted = append(evicted, p)
	}
	if !o.GetKeepsContainers() {
		impact.Budgets = c.budgetsWithoutDisruptions(evicted, o)
		impact.HostPaths = c.hostPathsAtRisk(evicted)
		impact.DownAddresses = c.downAddresses(impact)
	}

	for _, n := range c.Nodes {
		if !n.isSchedulable() && !slices.Contains(o.GetNodes(), n.Metadata.Name) {
			impact.ClosedNodes = append(impact.ClosedNodes, n.Metadata.Name)
		}
	}
	return impact
}

// addWorkload adds what the outage does to one workload.
func (c *Cluster) addWorkload(impact *homelabv1.Impact, id ID, pods []*Pod) {
	o := impact.GetOutage()
	ready := filterPods(pods, c.isServing)
	ending := podsOnNodes(ready, o.GetNodes())
	if len(ending) == 0 {
		return
	}

	lost := 0
	for _, p := range ending {
		if claims := c.lostClaims(p, o); len(claims) > 0 {
			lost++
			impact.LostClaims = distinct(append(impact.LostClaims, claims...))
		}
	}
	w := id.Workload(len(ready)-lost, o.GetNodes())
	if id.Kind == DaemonSet {
		w = id.Workload(len(ending)-lost, nodesOf(ending))
	}
	if w.GetReadyBefore() > 0 {
		impact.Workloads = append(impact.Workloads, w)
	}

	switch cause, down := c.whyDown(ending, o); {
	case lost > 0:
		impact.Down = append(impact.Down, &homelabv1.DownWorkload{Workload: w, Cause: homelabv1.DownCause_DOWN_CAUSE_LOST_VOLUME})
	case id.Kind == DaemonSet:
	case c.startsReplacementFirst(ending[0], o):
		impact.Surging = append(impact.Surging, id.Path())
	case o.GetKeepsContainers():
		return
	case down && len(ending) == len(ready):
		impact.Down = append(impact.Down, &homelabv1.DownWorkload{Workload: w, Cause: cause})
	}
	if id.Kind == StatefulSet || ending[0].isManagedByOperator() {
		c.addLostMajority(impact, id, pods)
	}
}

// addReleased adds the Deployment of a pod that an earlier drain has released. A replacement that is starting is awaited. Whether a
// failing one still holds the drain up depends on the records, which hlctl resume changes.
func (c *Cluster) addReleased(impact *homelabv1.Impact, p *Pod, all map[ID][]*Pod) {
	w := p.releasedFrom()
	switch c.workloadState(w, all[IDOf(w)]).GetRecovery() {
	case Recovered:
	case Failing:
		if !slices.ContainsFunc(all[IDOf(w)], c.isServing) {
			impact.Down = append(impact.Down, &homelabv1.DownWorkload{Workload: w, Cause: homelabv1.DownCause_DOWN_CAUSE_ONE_REPLICA})
		}
	default:
		impact.Workloads = append(impact.Workloads, w)
	}
}

// downAddresses returns the addresses of an outage's Nodes, if applications that answer there stay up. ServiceLB has a DaemonSet with
// host ports.
func (c *Cluster) downAddresses(impact *homelabv1.Impact) (addresses []string) {
	away := impact.GetOutage().GetNodes()
	forwards := slices.ContainsFunc(podsOnNodes(c.Pods, away), func(p *Pod) bool {
		return p.belongsToNode() && slices.ContainsFunc(p.Spec.Containers, container.hasHostPort)
	})
	answers := forwards || len(impact.GetSurging()) > 0
	if !answers || !c.anyOtherNode(away, (*Node).isReady) {
		return nil
	}

	for _, n := range c.Nodes {
		for _, a := range n.Status.Addresses {
			if a.Type == "InternalIP" && slices.Contains(away, n.Metadata.Name) {
				addresses = append(addresses, a.Address)
			}
		}
	}
	return addresses
}

// lostClaims returns the claims without which a pod cannot start after an outage. Kubernetes creates the folder of a hostPath again.
func (c *Cluster) lostClaims(p *Pod, o *homelabv1.Outage) (claims []string) {
	for _, v := range c.Volumes {
		claim := v.Spec.ClaimRef.Namespace + "/" + v.Spec.ClaimRef.Name
		if v.Spec.Local != nil && p.usesVolume(&v) && slices.Contains(o.GetLostClaims(), claim) {
			claims = append(claims, claim)
		}
	}
	return claims
}

// addLostMajority adds a workload of three or more replicas that has a Ready majority now, and not during the outage.
func (c *Cluster) addLostMajority(impact *homelabv1.Impact, id ID, pods []*Pod) {
	o := impact.GetOutage()
	replicas := *cmp.Or(c.Owners[id].Spec.Replicas, new(len(pods)))
	ready := filterPods(pods, c.isServing)
	ending := podsOnNodes(ready, o.GetNodes())

	together := max(len(c.strandedPods(ending, o)), min(len(ending), maxConcurrentEvictions(len(ready))))
	needsOwnNode := len(ending[0].Spec.Affinity.PodAntiAffinity.Required) > 0
	if needsOwnNode && !c.hasOtherNode(ending[0], slices.Concat(nodesOf(pods), o.GetNodes())) {
		together = len(ending)
	}

	majority := replicas/2 + 1
	remaining := len(ready) - together
	if replicas >= 3 && len(ready) >= majority && remaining < majority {
		impact.LostMajorities = append(impact.LostMajorities, &homelabv1.LostMajority{
			Name: id.Path(), Replicas: int32(replicas), Remaining: int32(remaining), Avoidable: replicas-together >= majority,
		})
	}
}

// whyDown reports whether and why a workload is down when all its Ready pods stop.
func (c *Cluster) whyDown(pods []*Pod, o *homelabv1.Outage) (cause homelabv1.DownCause, down bool) {
	switch {
	case len(c.strandedPods(pods, o)) < len(pods):
		return homelabv1.DownCause_DOWN_CAUSE_ONE_REPLICA, len(pods) == 1
	case c.isBoundByVolume(pods[0], o):
		return homelabv1.DownCause_DOWN_CAUSE_LOCAL_VOLUME, true
	case c.waitsForWorker(pods[0], o):
		return homelabv1.DownCause_DOWN_CAUSE_WAITS_FOR_WORKER, true
	case c.hasOtherNode(pods[0], o.GetNodes()):
		return homelabv1.DownCause_DOWN_CAUSE_NOT_DRAINED, true
	}
	return homelabv1.DownCause_DOWN_CAUSE_NO_OTHER_NODE, true
}

// strandedPods returns the pods that get no replacement pod during an outage.
func (c *Cluster) strandedPods(pods []*Pod, o *homelabv1.Outage) []*Pod {
	return filterPods(pods, func(p *Pod) bool { return !o.GetDrained() || !c.movesAway(p, o) })
}

// budgetsWithoutDisruptions returns the budgets that would block the eviction of some of the pods.
func (c *Cluster) budgetsWithoutDisruptions(pods []*Pod, o *homelabv1.Outage) (all []*homelabv1.ClosedBudget) {
	stranded := c.strandedPods(pods, o)
	type place struct{ budget, node string }
	byPlace := map[place]*homelabv1.ClosedBudget{}
	for _, p := range pods {
		for _, b := range c.eventuallyBlockingBudgets(p, stranded) {
			at := place{b.Metadata.path(), p.Spec.NodeName}
			if byPlace[at] == nil {
				byPlace[at] = &homelabv1.ClosedBudget{Name: at.budget, Node: at.node, MayOpen: o.GetDrained() && c.mayBudgetOpen(p, o), DataRetained: true}
				all = append(all, byPlace[at])
			}
			byPlace[at].Pods = append(byPlace[at].Pods, p.Path())
			byPlace[at].DataRetained = byPlace[at].GetDataRetained() && c.isDataRetained(p, o)
		}
	}
	return all
}

// BudgetsOn returns the budgets of an impact that block evictions from one Node.
func BudgetsOn(node string, impact *homelabv1.Impact) []*homelabv1.ClosedBudget {
	return xslices.Filter(impact.GetBudgets(), func(b *homelabv1.ClosedBudget) bool { return b.GetNode() == node })
}
