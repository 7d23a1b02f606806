package workload

import (
	"maps"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Impact returns what an outage would cost now.
func (c *Cluster) Impact(o *homelabv1.Outage) *homelabv1.Impact {
	impact := &homelabv1.Impact{Outage: o}
	all := c.byWorkload()
	for _, id := range slices.SortedFunc(maps.Keys(all), compareIDs) {
		ready := filter(all[id], c.serves)
		ending := onNodes(ready, o.GetNodes())
		if len(ending) == 0 {
			continue
		}
		w := id.Workload(len(ready), o.GetNodes())
		impact.Workloads = append(impact.Workloads, w)
		if len(ending) < len(ready) {
			continue
		}
		if cause, down := c.whyDown(ending, o); down {
			impact.Down = append(impact.Down, &homelabv1.DownWorkload{Workload: w, Cause: cause})
		}
	}
	ending := filter(onNodes(c.Pods, o.GetNodes()), func(p *Pod) bool { return p.live() && !p.belongsToNode() })
	impact.BarePods = paths(filter(ending, func(p *Pod) bool { return p.controller().Kind == "" }))
	impact.Budgets = c.closedBudgets(ending, o)
	for _, n := range c.Nodes {
		if !n.open() && !slices.Contains(o.GetNodes(), n.Metadata.Name) {
			impact.ClosedNodes = append(impact.ClosedNodes, n.Metadata.Name)
		}
	}
	return impact
}

// whyDown judges a workload whose Ready pods all end.
func (c *Cluster) whyDown(pods []*Pod, o *homelabv1.Outage) (cause homelabv1.DownCause, down bool) {
	switch {
	case len(c.stranded(pods, o)) < len(pods):
		return homelabv1.DownCause_DOWN_CAUSE_ONE_REPLICA, len(pods) == 1
	case c.boundByVolume(pods[0], o.GetNodes()):
		return homelabv1.DownCause_DOWN_CAUSE_LOCAL_VOLUME, true
	}
	return homelabv1.DownCause_DOWN_CAUSE_NO_OTHER_NODE, true
}

// stranded returns the pods that get no successor during an outage.
func (c *Cluster) stranded(pods []*Pod, o *homelabv1.Outage) []*Pod {
	return filter(pods, func(p *Pod) bool { return !o.GetDrained() || !c.canMove(p, o.GetNodes()) })
}

// closedBudgets returns the budgets that would keep some of the pods. Longhorn and CloudNativePG lift their own when they see a
// cordon, if they can.
func (c *Cluster) closedBudgets(pods []*Pod, o *homelabv1.Outage) (all []*homelabv1.ClosedBudget) {
	stranded := c.stranded(filter(pods, c.serves), o)
	type place struct{ budget, node string }
	byPlace := map[place]*homelabv1.ClosedBudget{}
	for _, p := range pods {
		keepers := c.keptBy(p)
		mayOpen := o.GetDrained() && (c.canOpen(keepers) || p.ofOperator())
		if len(keepers) == 0 {
			keepers = c.runsOut(p, stranded)
		}
		for _, b := range keepers {
			at := place{b.Metadata.path(), p.Spec.NodeName}
			if byPlace[at] == nil {
				byPlace[at] = &homelabv1.ClosedBudget{Name: at.budget, Node: at.node, MayOpen: mayOpen}
				all = append(all, byPlace[at])
			}
			byPlace[at].Pods = append(byPlace[at].Pods, p.Path())
		}
	}
	return all
}

// BudgetsOn returns the budgets of an impact that keep pods on one Node.
func BudgetsOn(node string, impact *homelabv1.Impact) []*homelabv1.ClosedBudget {
	return slices.DeleteFunc(slices.Clone(impact.GetBudgets()), func(b *homelabv1.ClosedBudget) bool { return b.GetNode() != node })
}
