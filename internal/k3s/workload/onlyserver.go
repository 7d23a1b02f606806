package workload

import (
	"fmt"
	"slices"
	"strconv"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

// Many pods request no memory, so the scheduler would let the pods of a worker push the only server out of memory. Therefore:
//
//  1. The server gets the taint k3s.OnlyServerKey. With that taint, any later run can do step 4.
//  2. The critical pods move to the server. So do the pods that can surge, if the server has room.
//  3. The server is cordoned, and the other pods are evicted.
//  4. The server is uncordoned, and the applications that have surged move back.

// serverReserve is the memory that must stay available for k3s, in bytes.
const serverReserve = 512 << 20

// leavesOnlyServer reports whether the only server is the one schedulable Node while workers are drained.
func (c *Cluster) leavesOnlyServer(o *homelabv1.Outage) bool {
	if o.GetOnlyServer() == nil {
		return false
	}
	n := c.onlyOtherNode(o.GetNodes())
	return n != nil && n.Metadata.Name == o.GetOnlyServer().GetNode()
}

func (p *Pod) isCritical() bool {
	return p.Spec.Priority >= k3s.CriticalPriority || p.Metadata.Namespace == "kube-system"
}

// waitsForWorker reports whether a pod is kept off the only server, which could run it.
func (c *Cluster) waitsForWorker(p *Pod, o *homelabv1.Outage) bool {
	if !c.leavesOnlyServer(o) || p.isCritical() || p.isReleased() || !c.canMove(p, o) {
		return false
	}

	server := o.GetOnlyServer()
	hasRoom := server.GetNeededBytes()+serverReserve <= server.GetAvailableBytes()
	surges := hasRoom && c.isServing(p) && c.canSurge(p, o)
	return !surges && !c.budgetNeedsReplacement(p, o)
}

// fitsOnlyServer reports whether the only server could run a pod, if no drain had cordoned the server.
func (c *Cluster) fitsOnlyServer(p *Pod, o *homelabv1.Outage) bool {
	server := c.node(o.GetOnlyServer().GetNode())
	if server == nil || c.isBoundByVolume(p, o) {
		return false
	}

	uncordoned := *server
	uncordoned.Spec.Taints = xslices.Without(server.Spec.Taints, func(t taint) bool { return t.Key == cordonTaint })
	return c.admits(&uncordoned, p)
}

// budgetNeedsReplacement reports whether a pod's budget would block the drain, unless one of its pods moves.
func (c *Cluster) budgetNeedsReplacement(p *Pod, o *homelabv1.Outage) bool {
	return !o.GetKeepsContainers() && slices.ContainsFunc(c.budgetsOf(p), func(b *Budget) bool {
		ending := filterPods(c.Evictable(o.GetNodes()), c.isServing)
		return len(filterPods(ending, b.selects)) > b.Status.DisruptionsAllowed
	})
}

// ServerTaint returns the change that must precede all others in a drain that leaves only the server.
func (c *Cluster) ServerTaint(o *homelabv1.Outage) []Change {
	if tainted, _ := c.taintedServer(); tainted != nil || !c.leavesOnlyServer(o) {
		return nil
	}

	server := o.GetOnlyServer().GetNode()
	var newest int64
	for _, p := range podsOnNodes(c.Pods, []string{server}) {
		newest = max(newest, p.Metadata.CreationTimestamp.Unix())
	}
	return []Change{changeTaint(server, k3s.SettingChange{To: onlyServerTaint(newest)})}
}

func onlyServerTaint(since int64) string {
	return fmt.Sprintf("%s=%d:PreferNoSchedule", k3s.OnlyServerKey, since)
}

// taintedServer returns the Node with the taint k3s.OnlyServerKey and the taint's value, or nil.
func (c *Cluster) taintedServer() (server *Node, since int64) {
	for i, n := range c.Nodes {
		for _, t := range n.Spec.Taints {
			if t.Key == k3s.OnlyServerKey {
				since, _ = strconv.ParseInt(t.Value, 10, 64) // only ServerTaint writes it
				return &c.Nodes[i], since
			}
		}
	}
	return nil, 0
}

// NextChanges returns those of the evictions that are due, or the cordon of the only server that must precede them.
func (d *Drain) NextChanges(c *Cluster, evictions []Change) (due []Change) {
	waits := false
	for _, p := range d.podsOn(c, d.Node) {
		switch {
		case !slices.Contains(evictions, p.Evict()):
		case c.waitsForWorker(p, d.Outage):
			waits = true
		case c.movesAway(p, d.Outage):
			due = append(due, p.Evict())
		}
	}
	if !waits {
		return evictions
	}

	needsServer := func(p *Pod) bool { return p.isCritical() && p.isUnscheduled() && !p.isUnschedulable() }
	if len(due) > 0 || slices.ContainsFunc(c.Pods, needsServer) {
		return due
	}
	server := d.Outage.GetOnlyServer().GetNode()
	return []Change{{Cordon, server, server, k3s.CordonScript(server)}}
}

func (p *Pod) isUnscheduled() bool { return p.isLive() && p.Spec.NodeName == "" }

// ReturnPlan gives a worker its applications back, in the order of the fields. It is empty if no drain has used the only server.
type ReturnPlan struct {
	// AwaitsScheduler is true if a worker is back, and does not have the pods that wait for it yet.
	AwaitsScheduler             bool
	Uncordon, Releases, Untaint []Change
}

// PlanReturn says what is left to do after a drain that has used the only server.
func (c *Cluster) PlanReturn() (plan ReturnPlan) {
	server, since := c.taintedServer()
	if server == nil {
		return plan
	}

	name := server.Metadata.Name
	back := &homelabv1.Outage{Nodes: []string{name}, Surges: true}
	plan.Untaint = []Change{changeTaint(name, k3s.SettingChange{From: onlyServerTaint(since)})}
	if server.Spec.Unschedulable && server.Metadata.ManagedFields.CordonManager() == k3s.FieldManager {
		plan.Uncordon = []Change{{Uncordon, name, name, k3s.UncordonScript(name)}}
	}

	created := filterPods(c.Pods, func(p *Pod) bool { return p.Metadata.CreationTimestamp.Unix() > since })
	pending := len(plan.Uncordon) > 0 && slices.ContainsFunc(created, (*Pod).isUnscheduled)
	plan.AwaitsScheduler = c.anyOtherNode(back.GetNodes(), (*Node).isSchedulable) && (pending || c.HasStaleTaints())

	all := c.podsByWorkload()
	for _, p := range podsOnNodes(created, back.GetNodes()) {
		if !p.isCritical() && c.isServing(p) && c.canSurge(p, back) {
			id, _ := p.workload()
			plan.Releases = append(plan.Releases, p.releaseChange(len(filterPods(all[id], c.isServing))))
		}
	}
	return plan
}
