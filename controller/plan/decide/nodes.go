package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// canDrain reports whether a guest's Node can be drained. That needs a running kubelet.
func canDrain(g *assess.Guest, l cluster.Removal) bool {
	return fact.IsYes(l.Node.GetReady()) && !g.Off()
}

// serverForDrain returns the server that drains the Node of a guest before a restart, or nil if there is no drain.
func serverForDrain(p *planner, g *assess.Guest) *assess.Guest {
	if l, _ := checkLeave(p, g); !p.InCluster(g) || !canDrain(g, l) {
		return nil
	}
	if server, _ := healthyServer(p, g); server != nil {
		return server
	}
	if !hasSchedulableNode(p, g) {
		return nil
	}
	return serverInPlace(p)
}

// serverInPlace is anyServer, unless the plan so far takes that server from its host or its VM.
func serverInPlace(p *planner) *assess.Guest {
	s := anyServer(p)
	if s == nil || p.has(s, Migrate, Recreate) {
		return nil
	}
	return s
}

// anyServer returns a server that works now, or nil. Unlike that of healthyServer, it may be about to go down.
func anyServer(p *planner) *assess.Guest {
	if p.Cluster.CheckWritable().Blocks() || p.Cluster.Lost != "" {
		return nil
	}
	for _, s := range p.Servers {
		if s.VM != nil && s.Host.Obs != nil && s.Want.IsServer() && !checkClusterReachable(p, s).Blocks() {
			return s
		}
	}
	return nil
}

// hasSchedulableNode reports whether a schedulable Node stays up while the guest is down.
func hasSchedulableNode(p *planner, g *assess.Guest) bool {
	for _, n := range p.Cluster.Nodes {
		other := p.GuestOfNode(n.GetName())
		goesDown := other != nil && (other.Name == g.Name || p.Desired.Operation.Maintains(other.Want.Host))
		if fact.IsYes(n.GetReady()) && !n.GetCordoned() && !goesDown {
			return true
		}
	}
	return false
}

// DrainTimeoutText says how long a drain waits for pods that cannot be evicted.
func DrainTimeoutText(g *assess.Guest) string {
	return fmt.Sprintf("continues after %.0fs (timeouts.drain) even if some pods cannot be evicted", cmp.Or(g.Want.Timeouts.Drain, action.DefaultDrainTimeout).Seconds())
}

// uncordonLeftover lifts a cordon of ours that an earlier run left, and reports whether it does.
func uncordonLeftover(p *planner, g *assess.Guest, kind Kind) bool {
	lifts := func(d *Decision) bool {
		return d.Kind == FinishRestart || (d.Restarting != nil && d.Restarting.Uncordons)
	}
	waitsForWorker := k3s.HasTaint(p.Node(g), k3s.OnlyServerKey) && !hasSchedulableNode(p, g) // the run lifts that cordon after the worker's
	if !mayHaveOwnCordon(p, g) || waitsForWorker || p.lastDecision(g, lifts) != nil {
		return false
	}
	server := serverForUncordon(p, g)
	if server != nil {
		p.add(Decision{Guest: g, Kind: kind, Cause: Interrupted, Via: server})
	}
	return server != nil
}

// mayHaveOwnCordon reports whether we have cordoned the guest's Node. While too few servers run, only the record can tell.
func mayHaveOwnCordon(p *planner, g *assess.Guest) bool {
	return p.HasOwnCordon(g) || (g.Record.Cordoned && p.Quorum.TooFewRun)
}

// serverForUncordon returns the server that uncordons a guest's Node, or nil. In a small cluster, that may be the guest itself, or a
// server that this plan brings back.
func serverForUncordon(p *planner, g *assess.Guest) *assess.Guest {
	if server, _ := healthyServer(p, g); server != nil {
		return server
	}
	for _, s := range p.servers {
		if p.revives(s) && p.joins(s) {
			return s
		}
	}
	return serverInPlace(p)
}

// uncordonNodes lifts our cordons from Nodes that are Ready, or that this plan brings back.
func uncordonNodes(p *planner) {
	for _, g := range p.guests {
		if !mayHaveOwnCordon(p, g) {
			continue
		}
		l, _ := checkLeave(p, g)
		ready := fact.IsYes(l.Node.GetReady()) && !p.actsOn(g) && !p.isBlockedInPlace(g)
		comesBack := p.endsWithJoin(g) && !p.has(g, Recreate, SetAside) // those get a new Node
		if ready || comesBack || healsCordon(p, g) {
			uncordonLeftover(p, g, Uncordon)
		}
	}
}

// labelNodes gives each Node the Spec's labels and taints, and leaves those of others. A kubelet may not set role
// labels, and would bring back an old zone at each start, so a node that joins in this plan gets both afterwards.
func labelNodes(p *planner) {
	for _, g := range p.guests {
		cause := SpecChanged
		if p.has(g, Recreate) || isNodeDeleted(p, g) {
			cause = Missing
		}
		labelNode(p, g, cause)
	}
}

// labelNewAndMovedNodes labels the Nodes that an operation registers again or moves.
func labelNewAndMovedNodes(p *planner) {
	for _, g := range p.guests {
		m := g.SpecEntry
		if m == nil || !m.IsK3sNode() {
			continue
		}
		if newZone := m.K3s.Zoned && p.has(g, Migrate); newZone || getsNewNode(p, g) {
			labelNode(p, g, Requested)
		}
	}
}

func labelNode(p *planner, g *assess.Guest, cause Cause) {
	// A guest whose move is refused still gets its labels.
	leftAlone := p.isBlocked(g) && !p.actsOn(g) && p.blockReason(g, Migrate).Kind != homelabv1.NoteKind_NOTE_KIND_REFUSED
	isNode := p.Spec.K3s != nil && g.SpecEntry.IsK3sNode() && g.Host != nil
	if !isNode || p.Cluster.IsEtcdFull() || leftAlone || p.policy.omits(cause) {
		return
	}

	changes := labelChanges(p, g)
	if len(changes) == 0 {
		return
	}
	if server := serverForLabels(p); server != nil {
		p.add(Decision{Guest: g, Kind: Label, Cause: cause, Via: server, Changes: changes})
	} else {
		p.note(g, blocker.Skipped("labels and taints are postponed, because no server responds"))
	}
}

// getsNewNode reports whether the plan registers a new Node for the guest.
func getsNewNode(p *planner, g *assess.Guest) bool {
	return (!g.HasJoined() || p.has(g, Recreate, Remove, SetAside) || isNodeDeleted(p, g)) && p.joins(g)
}

// isNodeDeleted reports whether somebody has deleted the Node of a guest that had joined.
func isNodeDeleted(p *planner, g *assess.Guest) bool {
	return g.HasJoined() && fact.IsYes(p.Cluster.API) && p.Node(g) == nil
}

func labelChanges(p *planner, g *assess.Guest) (changes []*homelabv1.Change) {
	want := g.SpecEntry.K3s
	node := p.Node(g)
	recreated := p.has(g, Recreate)
	add := func(setting, from, to string) {
		changes = append(changes, &homelabv1.Change{Setting: setting, From: from, To: to, Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE})
	}

	zone := cmp.Or(g.Host.Obs.GetNodeName(), g.Host.Name)
	labels := want.LabelsOn(zone)
	switch {
	case getsNewNode(p, g):
		for _, l := range labels {
			key, _, _ := strings.Cut(l, "=")
			if ourZone := want.Zoned && key == k3s.ZoneLabel; ourZone || k3s.KubeletRefusesLabel(key) {
				add("k3s.labels", "", l)
			}
		}
	case fact.IsYes(node.GetReady()) && len(node.GetLabels()) > 0 && g.Record.Lifecycle().InCluster() && !recreated:
		for _, c := range k3s.DiffLists(node.GetLabels(), labels, g.Record.OwnLabels()) {
			add("k3s.labels", c.From, c.To)
		}
		for _, c := range k3s.DiffLists(node.GetTaints(), want.Taints, g.Record.NodeTaints) {
			if !k3s.IsStartupTaint(c.To) {
				add("k3s.taints", c.From, c.To)
			}
		}
	case want.Zoned && g.Record.MovedFrom != "" && p.joins(g): // the Node cannot be compared yet, but has the old host's zone
		add("k3s.labels", "", k3s.ZoneLabel+"="+zone)
	}
	return changes
}

// serverForLabels returns a server that can change a Node: a healthy one, or else one that joins in this plan. Of those it
// prefers one that has nothing else to do.
func serverForLabels(p *planner) *assess.Guest {
	server, _ := healthyServer(p, nil)
	if server != nil && p.has(server, Stop) {
		server, _ = healthyServer(p, server)
	}
	if server != nil && !p.has(server, Stop) {
		return server
	}
	for _, fits := range []func(*assess.Guest) bool{p.endsWithJoin, p.joins} {
		if i := slices.IndexFunc(p.servers, fits); i >= 0 {
			return p.servers[i]
		}
	}
	return nil
}

// A join gives a new Node what others had set on the old one; see records.NodeSettings.

// noteNodeSettings says what the plan's new Nodes get back.
func noteNodeSettings(p *planner) {
	if !p.ClusterExists {
		return
	}

	for _, g := range p.guests {
		if g.SpecEntry == nil || !getsNewNode(p, g) {
			continue
		}
		old := p.Desired.Guests[g.Name].NextNodeSettings(p.NodeOf(g.Name), g.SpecEntry.K3s)
		if old == nil {
			continue
		}

		all := slices.Concat(old.Labels, old.Taints)
		for _, annotation := range old.Annotations {
			key, _, _ := strings.Cut(annotation, "=")
			all = append(all, "the annotation "+key)
		}
		if old.Cordoned {
			all = slices.Insert(all, 0, "the cordon")
		}
		p.note(g, blocker.Info("settings made outside the Spec are restored on the new node: "+blocker.JoinFirst(all, 8)))
	}
}

// finishJoins repeats the joins that were interrupted before the Node had its old settings. Heal does that too, because such a
// Node is unschedulable.
func finishJoins(p *planner) {
	for _, g := range p.guests {
		healthyNode := g.Want.IsK3sNode() && g.Condition.Health == assess.Healthy
		if !healthyNode || !g.Record.NodeLacksSettings(p.Node(g)) {
			continue
		}
		if p.joins(g) || !p.policy.showsNotesFor(g.Name) || checkUsable(p, g).Blocks() {
			continue
		}

		if g.Record.OldNode == nil {
			p.note(g, blocker.Warning("the old node's settings are no longer recorded, so the new node gets only the Spec's labels and taints"))
			if p.policy.heal {
				continue // a taint may have kept pods away
			}
		}
		p.add(Decision{Guest: g, Kind: AwaitReady, Cause: Interrupted, Reason: "the join was interrupted before the node got its labels and taints"})
	}
}
