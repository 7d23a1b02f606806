package assess

import (
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// ClusterOf merges the servers' answers into the state of the k3s cluster. It is faster than Of while the
// cluster answers.
func ClusterOf(want Desired, seen Observed) *cluster.State {
	c := clusterOf(want, seen, inventory.Hosts(want.Spec, seen.Hosts, want.Paused))
	if want.Cluster != nil && !fact.IsYes(c.API) {
		return Of(want, seen, time.Time{}).Cluster // Of also finds out whether it is lost, which does not depend on the time
	}
	return c
}

func clusterOf(want Desired, seen Observed, hosts []*inventory.Host) *cluster.State {
	answers := make([]cluster.Answer, 0, len(want.Guests))
	for _, h := range hosts {
		if h.Obs == nil {
			continue
		}
		for name, l := range h.Seen.Probes {
			answers = append(answers, cluster.Answer{Who: name, Probe: l.GetK3S()})
		}
		for _, l := range h.Obs.GetLooks() {
			if name := l.GetIdentity().GetGuest(); h.Seen.Probes[name] == nil {
				answers = append(answers, cluster.Answer{Who: name, Probe: l.GetK3S()})
			}
		}
	}

	slices.SortStableFunc(answers, func(a, b cluster.Answer) int { return strings.Compare(a.Who, b.Who) })
	answers = slices.DeleteFunc(answers, func(a cluster.Answer) bool { return isStandalone(want.Spec.Guests[a.Who], a.Probe) })
	markOldData(want, answers)
	return cluster.Of(answers, seen.External, want.Spec.OwnCNI())
}

// isStandalone reports whether a guest without a role runs a k3s of its own, which no server of the Spec could join. g may be nil.
func isStandalone(g *spec.Guest, k *homelabv1.K3SLook) bool {
	return k.GetDatastore() == homelabv1.Datastore_DATASTORE_SQLITE && g != nil && g.K3s == nil
}

// clusterExists reports whether a new cluster would be a second one. An interrupted cluster-init does not
// count, as long as no other guest has k3s.
func clusterExists(st *State) bool {
	r := st.Desired.Cluster
	begun := r != nil && r.GetCaHash() == ""
	if created := r != nil && !begun; created || st.JoinsExisting() {
		return true
	}

	// A restore does not wait for a worker that has missed its first phase.
	found := xslices.Without(st.Cluster.GuestsWithK3s, func(who string) bool {
		g := st.byName[who]
		return r.GetRestoration() != nil && g != nil && who != r.GetFirstGuest() && fact.IsNo(g.Probe.GetK3S().GetServerData())
	})
	for _, who := range found {
		if !begun || who != r.GetFirstGuest() {
			return true
		}
	}
	if !begun || len(found) == 0 {
		return false
	}

	g := st.byName[r.GetFirstGuest()]
	if g == nil || !g.Want.IsK3sNode() {
		return true
	}
	state, _ := st.Membership(g)
	return state == cluster.Healthy || g.Record.Lifecycle().InCluster()
}

// ClusterGuest returns the facts about the guest that package cluster needs.
func (g *Guest) ClusterGuest() cluster.Guest { return g.clusterGuestAt(g.Addresses()) }

func (g *Guest) clusterGuestAt(addresses []string) cluster.Guest {
	return cluster.Guest{
		Node: g.Want.NodeName(), Server: g.Want.IsServer(), Addresses: addresses, MayHaveK3s: mayHaveK3s(g), Joining: g.FullyRecorded() && !g.Record.Lifecycle().InCluster(),
		MachineID: g.Probe.GetMachineId(), Down: fact.IsNo(g.K3sActive()),
	}
}

// withLastNodeName returns m, which describes the guest, with the Node name of an earlier VM while the cluster still has that
// VM's Node or etcd member. The names differ after a rename.
func (st *State) withLastNodeName(g *Guest, m cluster.Guest) cluster.Guest {
	name := g.Record.LastNode()
	if m.MayHaveK3s || name == "" || name == m.Node {
		return m
	}
	if owner := st.GuestOfNode(name); owner != nil && owner.Name != g.Name {
		return m
	}
	last := m
	last.Node = name
	if node, member := st.Cluster.NodeAndEtcdMember(last); node == nil && member.GetName() == "" {
		return m
	}
	return last
}

// mayHaveK3s reports whether the guest's VM may be the machine that the cluster knows by its name. A VM that
// does not exist or has no k3s data cannot be.
func mayHaveK3s(g *Guest) bool {
	if g.VM == nil {
		return false
	}
	k := g.Probe.GetK3S()
	if g.NeverBooted() && !fact.IsYes(k.GetServerData()) && !fact.IsYes(k.GetAgentData()) {
		return false
	}
	if g.Want.IsServer() {
		return !fact.IsNo(k.GetServerData())
	}
	return !fact.IsNo(k.GetAgentData()) || fact.IsYes(k.GetServerData()) // no record may say that it was a server
}

// InCluster reports whether the guest may be a node of an existing cluster.
func (st *State) InCluster(g *Guest) bool {
	exists := st.ClusterExists || len(st.Cluster.GuestsWithK3s) > 0
	return g.Want.K3s != nil && st.Spec.K3s != nil && exists && !st.AwaitsRestore(g)
}

// Membership returns the guest's relation to the cluster, and the reason.
func (st *State) Membership(g *Guest) (cluster.Membership, string) {
	if s := st.UnusableData(g); s.Why != "" && st.Cluster.Lost == "" {
		return cluster.Stray, s.Text()
	}
	if !g.Want.IsServer() { // only an etcd member is found by its address
		return st.Cluster.Membership(st.withLastNodeName(g, g.clusterGuestAt(nil)))
	}
	return st.Cluster.Membership(st.withLastNodeName(g, g.ClusterGuest()))
}

// Node returns the guest's Node, or nil.
func (st *State) Node(g *Guest) *homelabv1.Node { return st.Cluster.Node(g.Want.NodeName()) }

// NodeOf returns the Node of the guest with that name. It returns nil if there is none, or if that is unknown.
func (st *State) NodeOf(guest string) *homelabv1.Node {
	if g := st.Guest(guest); g != nil {
		return st.Node(g)
	}
	return nil
}

// EtcdMember returns the guest's etcd member, or nil.
func (st *State) EtcdMember(g *Guest) *homelabv1.EtcdMember {
	return st.Cluster.EtcdMember(g.Want.NodeName(), g.Addresses())
}

// IsHealthyVoter reports whether the guest is a healthy etcd voter with a Ready Node. While etcd is full, the Node
// does not count.
func (st *State) IsHealthyVoter(g *Guest) bool {
	e := st.EtcdMember(g)
	votes := e != nil && !e.GetLearner() && fact.IsYes(e.GetHealthy())
	return votes && (st.Cluster.IsEtcdFull() || fact.IsYes(st.Node(g).GetReady()))
}

// IsGuest reports whether an etcd member has the name of a guest in the Spec.
func (st *State) IsGuest(e *homelabv1.EtcdMember) bool {
	return slices.ContainsFunc(st.Guests, func(g *Guest) bool {
		return k3s.IsEtcdMemberOf(e.GetName(), g.Want.NodeName()) || k3s.IsEtcdMemberOf(e.GetName(), g.Record.LastNode())
	})
}

// CheckLeave returns what the cluster loses when the guest leaves, and why it cannot afford that.
func (st *State) CheckLeave(g *Guest) (cluster.Removal, blocker.Reason) {
	if st.Spec.K3s == nil {
		return cluster.Removal{}, blocker.Reason{}
	}
	return st.Cluster.CheckLeave(st.withLastNodeName(g, g.ClusterGuest()), st.IsGuest)
}

// MemberRef identifies a guest's Node and etcd member, for their removal.
func (st *State) MemberRef(guest string) *homelabv1.MemberRef {
	g := st.Guest(guest)
	if g == nil {
		return &homelabv1.MemberRef{}
	}
	l, _ := st.CheckLeave(g)
	addresses := g.Addresses()
	slices.Sort(addresses)
	return &homelabv1.MemberRef{
		Node: st.withLastNodeName(g, g.ClusterGuest()).Node, NodeUid: l.Node.GetUid(), EtcdId: l.Member.GetId(), EtcdName: l.Member.GetName(),
		Addresses: slices.Compact(addresses), Needed: int32(l.Remaining.Needed()),
	}
}

// HasOwnCordon reports whether we cordoned the guest's Node. The Node itself says so, except after a drain by
// an earlier release, which only the record shows.
func (st *State) HasOwnCordon(g *Guest) bool {
	node := st.Cluster.Node(g.Want.NodeName())
	return node.GetCordoned() && (node.GetOwnCordon() || g.Record.Cordoned)
}

// CordonedByOthers reports whether a person or another program has cordoned the guest's Node.
func (st *State) CordonedByOthers(g *Guest) bool {
	return g.Want.IsK3sNode() && st.Node(g).GetCordoned() && !st.HasOwnCordon(g)
}

// HasOldToken reports whether a node's k3s starts with a token from before k3s token rotate.
func (st *State) HasOldToken(g *Guest) bool {
	return k3s.TokenOutdated(g.Probe.GetK3S().GetTokenId(), st.Cluster.TokenID)
}

// IsRemovedServerWithData reports whether a stopped server was removed from the cluster and still has its data. If it started, it
// could join again by itself, or create a second cluster.
func (st *State) IsRemovedServerWithData(g *Guest) bool {
	stoppedServer := g.Situation == Stopped && g.Want.IsServer() && g.Want.IsK3sNode()
	if !stoppedServer || !st.ClusterExists || g.Record.ReadyAt.IsZero() {
		return false
	}
	if g.FullyRecorded() && g.Record.NodeName != "" && g.Record.Role == "" && !g.Record.Lifecycle().InCluster() {
		return false // it was created outside the cluster, and never joined
	}
	if c := st.Cluster; fact.IsYes(c.API) && fact.IsYes(c.Etcd) && c.Split == "" && c.Voters > 0 {
		node, member := c.NodeAndEtcdMember(g.ClusterGuest())
		return node == nil && member == nil
	}

	// Without the cluster, only our own removals are known.
	life := g.Record.Lifecycle()
	return life.Membership == records.RemovedFromCluster || (!life.InCluster() && g.Record.Recreating && g.FullyRecorded())
}

// JoinsExisting reports whether the Spec's cluster was created elsewhere (k3s.existing).
func (st *State) JoinsExisting() bool { return st.Spec.K3s != nil && st.Spec.K3s.Existing != nil }

// LacksK3s reports whether a guest was seen to have no data of k3s.
func LacksK3s(k *homelabv1.K3SLook) bool {
	return fact.IsNo(k.GetServerData()) && fact.IsNo(k.GetAgentData())
}
