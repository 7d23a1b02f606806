// Package cluster determines the state of the k3s cluster, and whether a guest may join or leave it.
//
// A single server may answer late, or be cut off from the others. So the answers of all servers are merged
// (see Of). Without any answer, no guest joins or leaves.
package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// State is the k3s cluster as all servers that answered describe it.
type State struct {
	API *homelabv1.Fact // yes when at least one server's API listed the Nodes
	// Etcd is yes when at least one server's etcd listed its members, no when none
	// did and one says that the quorum is lost.
	Etcd *homelabv1.Fact
	// Datastore is unspecified if no server has reported it.
	Datastore homelabv1.Datastore
	// Nodes are the Nodes as they are judged, and Reported as Kubernetes lists them. They differ for the Nodes in
	// WithoutCNI, which count as Ready because people install the CNI themselves.
	Nodes, Reported []*homelabv1.Node
	WithoutCNI      []string
	Members         []*homelabv1.EtcdMember
	Voters          int // members that are not learners
	Healthy         int // voters seen to be healthy
	// LastKnownVoters is the number of voters that a server without quorum reports; 0 if no server does.
	LastKnownVoters int
	// Lost says why the cluster can never answer again, and what to type. The caller sets it.
	Lost string
	// Identity is nil if unknown. Mismatch says why it is not that of the recorded cluster. The caller sets Mismatch.
	Identity *homelabv1.ClusterIdentity
	Mismatch blocker.Reason
	// KubeVIPInterfaces are the interfaces that KubeVIPs need.
	KubeVIPInterfaces []string
	// FailedConversion is set if the conversion from SQLite has not finished.
	FailedConversion blocker.Reason

	// Split is a message that is set if the servers belong to different clusters, and nothing says which one counts.
	// SplitServers then has one server of each, and the other fields describe only the first cluster.
	Split        string
	SplitServers []string
	// Rejected are the servers of the cluster that a person discards with hlctl k3s rejoin.
	Rejected []string
	// GuestsWithK3s lists the guests that have k3s data or a running k3s. Any entry means that a cluster exists.
	GuestsWithK3s []string
	// TokenID identifies the server token; empty if unknown. Rotated is true if a server is configured with
	// another token.
	TokenID string
	Rotated bool
	// Space is the database that is nearest to its quota; nil if unknown. Alarms are etcd's alarms, sorted.
	Space  *homelabv1.EtcdSpace
	Alarms []string
	// VIPAnswers is yes when a server reached the API at the virtual IP, and nil if none tried. VIPOwner is a guest that has the virtual IP.
	VIPAnswers *homelabv1.Fact
	VIPOwner   string
	// KubeVIPs are the user's own kube-vips; see NodesView.kube_vips.
	KubeVIPs map[string]string

	ownCNI               bool
	servers              []*homelabv1.Node
	nodes                map[string]*homelabv1.Node
	bootstrapTokens      []string // their ids
	knowsBootstrapTokens bool
	volumes              localVolumes
	datastoreOn          Answer // the server that reported Datastore
}

// Of merges the answers of the fleet's cluster (see chooseAnswers), and that of an existing server, which may be nil. A Node
// is Ready only if no server says otherwise. An etcd member is healthy if any server reached it, and a learner if any
// server says so. With ownCNI, a Node that lacks only its CNI counts as Ready.
func Of(answers []Answer, existing *homelabv1.K3SLook, ownCNI bool) *State {
	c := &State{
		ownCNI: ownCNI,
		nodes:  map[string]*homelabv1.Node{},
		API:    &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: "no server is running"},
		Etcd:   &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: "no server is running"},
	}

	if existing != nil {
		answers = append(slices.Clone(answers), Answer{Who: "the existing server", Probe: existing})
	}
	for _, a := range answers {
		if hasK3s(a.Probe) {
			c.GuestsWithK3s = append(c.GuestsWithK3s, a.Who)
		}
	}

	answers = c.chooseAnswers(withEtcdViews(answers))
	members := map[string]*homelabv1.EtcdMember{}
	for _, a := range answers {
		c.addDatastore(a)
		c.mergeAnswer(a.Who, a.Probe, members)
	}
	if !fact.IsYes(c.Etcd) && fact.IsYes(existing.GetNodes().GetKnown()) {
		c.inferEtcdMembers(existing.GetNodes().GetNodes(), members)
	}
	c.finish(members)

	for _, a := range answers {
		ownServer := a.Probe != existing && fact.IsYes(a.Probe.GetServerData())
		c.Rotated = c.Rotated || (ownServer && k3s.TokenOutdated(a.Probe.GetTokenId(), c.TokenID))
	}
	return c
}

// IsVIPInUse reports whether a server holds the virtual IP, or has reached the API there.
func (c *State) IsVIPInUse() bool { return c.VIPOwner != "" || fact.IsYes(c.VIPAnswers) }

func hasK3s(k *homelabv1.K3SLook) bool {
	hasData := fact.IsYes(k.GetServerData()) || fact.IsYes(k.GetAgentData())
	runs := fact.IsYes(k.GetServerActive()) || fact.IsYes(k.GetAgentActive())
	answers := len(k.GetNodes().GetNodes()) > 0 || len(k.GetEtcd().GetMembers()) > 0
	return hasData || runs || answers
}

func (c *State) mergeAnswer(who string, k *homelabv1.K3SLook, members map[string]*homelabv1.EtcdMember) {
	mergeFact(&c.API, k.GetNodes().GetKnown(), who)
	c.volumes.add(k.GetNodes())
	c.Identity = cmp.Or(c.Identity, k.GetNodes().GetCluster())
	if fact.IsYes(k.GetNodes().GetKnown()) {
		for _, n := range k.GetNodes().GetNodes() {
			if old := c.nodes[n.GetName()]; old == nil || isWorse(c.nodeReadiness(n), c.nodeReadiness(old)) {
				c.nodes[n.GetName()] = n
			}
		}
	}

	mergeFact(&c.VIPAnswers, k.GetVipAnswers(), who)
	if found := k.GetNodes().GetKubeVips(); len(found) > 0 {
		c.KubeVIPs = found
		c.KubeVIPInterfaces = k.GetNodes().GetKubeVipInterfaces()
	}
	if k.GetHoldsVip() {
		c.VIPOwner = who
	}

	mergeFact(&c.Etcd, k.GetEtcd().GetKnown(), who)
	if !fact.IsYes(k.GetEtcd().GetKnown()) {
		c.LastKnownVoters = max(c.LastKnownVoters, int(k.GetEtcd().GetVotersWithoutQuorum()))
		return
	}

	c.TokenID = cmp.Or(c.TokenID, k.GetEtcd().GetTokenId())
	c.bootstrapTokens = append(c.bootstrapTokens, k.GetEtcd().GetBootstrapTokenIds()...)
	c.knowsBootstrapTokens = c.knowsBootstrapTokens || k.GetEtcd().GetBootstrapTokensKnown()
	c.addSpace(k.GetEtcd())
	for _, e := range k.GetEtcd().GetMembers() {
		old := members[e.GetId()]
		if old == nil {
			old = &homelabv1.EtcdMember{Id: e.GetId(), Name: e.GetName(), PeerUrls: slices.Clone(e.GetPeerUrls()), Learner: e.GetLearner(), Healthy: k3s.EtcdMemberHealth(e)}
			members[e.GetId()] = old
			continue
		}
		old.Learner = old.GetLearner() || e.GetLearner()
		if old.GetName() == "" {
			old.Name = e.GetName()
		}
		if isWorse(old.GetHealthy(), k3s.EtcdMemberHealth(e)) {
			old.Healthy = k3s.EtcdMemberHealth(e)
		}
	}
}

// nodeReadiness returns whether a Node counts as Ready.
func (c *State) nodeReadiness(n *homelabv1.Node) *homelabv1.Fact {
	if c.ownCNI && n.GetReady().GetCause() == homelabv1.Cause_CAUSE_NO_CNI {
		return fact.Yes("")
	}
	return n.GetReady()
}

// inferEtcdMembers derives the etcd members of an existing cluster from its Nodes, until one of our servers has joined
// and its etcd answers. k3s writes the member's name into the Node. A Ready Node counts as a healthy member.
func (c *State) inferEtcdMembers(nodes []*homelabv1.Node, members map[string]*homelabv1.EtcdMember) {
	for _, n := range nodes {
		if n.GetServer() && n.GetEtcdName() != "" {
			members["node/"+n.GetName()] = &homelabv1.EtcdMember{Id: "node/" + n.GetName(), Name: n.GetEtcdName(), Healthy: c.nodeReadiness(n)}
		}
	}
	c.Etcd = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES, Reason: "from the nodes of the existing server"}
}

// mergeFact merges a server's answer: yes beats no, and no beats unknown.
func mergeFact(have **homelabv1.Fact, f *homelabv1.Fact, who string) {
	switch {
	case fact.IsYes(*have):
	case fact.IsYes(f):
		*have = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES}
	case fact.IsNo(*have):
	case fact.IsNo(f):
		*have = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_NO, Reason: who + ": " + f.GetReason()}
	case f.GetReason() != "":
		*have = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: who + ": " + f.GetReason()}
	}
}

// isWorse orders facts: no is worse than unknown, unknown worse than yes.
func isWorse(a, b *homelabv1.Fact) bool {
	rank := func(f *homelabv1.Fact) int {
		switch {
		case fact.IsNo(f):
			return 0
		case fact.IsYes(f):
			return 2
		}
		return 1
	}
	return rank(a) < rank(b)
}

func (c *State) finish(members map[string]*homelabv1.EtcdMember) {
	for _, name := range slices.Sorted(maps.Keys(c.nodes)) {
		n := c.nodes[name]
		c.Reported = append(c.Reported, n)
		if works := c.nodeReadiness(n); works != n.GetReady() {
			n = proto.CloneOf(n)
			n.Ready = works
			c.nodes[name] = n
			c.WithoutCNI = append(c.WithoutCNI, name)
		}
		c.Nodes = append(c.Nodes, n)
	}

	for _, id := range slices.Sorted(maps.Keys(members)) {
		e := members[id]
		c.Members = append(c.Members, e)
		if e.GetLearner() {
			continue
		}
		c.Voters++
		if fact.IsYes(e.GetHealthy()) {
			c.Healthy++
		}
	}

	for _, n := range c.Nodes {
		if n.GetServer() && !c.isStaleNode(n) {
			c.servers = append(c.servers, n)
		}
	}
	if c.Split != "" {
		c.TokenID = ""
	}
}

// LacksBootstrapToken reports whether the bootstrap token with this id is known to be gone. id may be empty.
func (c *State) LacksBootstrapToken(id string) bool {
	return id != "" && c.knowsBootstrapTokens && c.Split == "" && !slices.Contains(c.bootstrapTokens, id)
}

// Node returns the Node of that name, or nil.
func (c *State) Node(name string) *homelabv1.Node { return c.nodes[name] }

// Servers returns the Nodes of servers, except those that etcd no longer has (see isStaleNode). Callers share the result.
func (c *State) Servers() []*homelabv1.Node { return c.servers }

// isStaleNode reports whether a Node belongs to a server that is no longer an etcd member, as after a snapshot
// restore. Such a Node keeps its version, and stays Ready for a minute.
func (c *State) isStaleNode(n *homelabv1.Node) bool {
	return n.GetEtcdName() != "" && fact.IsYes(c.Etcd) && c.EtcdMember(n.GetName(), nil) == nil
}

// EtcdMember returns the etcd member of the named Node, or nil. A member that never started has no name yet, and
// matches if its peer address is in addresses.
func (c *State) EtcdMember(node string, addresses []string) *homelabv1.EtcdMember {
	var found *homelabv1.EtcdMember
	for _, e := range c.Members {
		if (Guest{Node: node, Addresses: addresses}).Owns(e) && (found == nil || found.GetLearner()) {
			found = e
		}
	}
	return found
}

// NodeAndEtcdMember returns a guest's Node and etcd member. Either may be nil.
func (c *State) NodeAndEtcdMember(g Guest) (*homelabv1.Node, *homelabv1.EtcdMember) {
	node := c.Node(g.Node)
	if !g.Server {
		return node, nil
	}
	return node, c.EtcdMember(g.Node, g.Addresses)
}

// HasQuorum reports whether the cluster answers and enough of its voters are healthy.
func (c *State) HasQuorum() bool {
	return fact.IsYes(c.API) && fact.IsYes(c.Etcd) && c.Tally().HasQuorum()
}

// Answers reports whether any server of the cluster answers.
func (c *State) Answers() bool { return fact.IsYes(c.API) || fact.IsYes(c.Etcd) }

// CountsText returns a text such as "3 servers, 2 healthy".
func (c *State) CountsText() string {
	voters := "servers"
	if c.Voters == 1 {
		voters = "server"
	}
	return fmt.Sprintf("%d %s, %d healthy", c.Voters, voters, c.Healthy)
}

// QuorumText returns a text such as "3 servers, 2 healthy, 2 needed".
func (c *State) QuorumText() string {
	return fmt.Sprintf("%s, %d needed", c.CountsText(), c.Tally().Needed())
}

// MemberName returns an etcd member's name, or its id if it has no name yet.
func MemberName(e *homelabv1.EtcdMember) string {
	if e.GetName() != "" {
		return e.GetName()
	}
	return e.GetId()
}
