package cluster

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// Guest holds the facts about a guest that, with the cluster's answers, determine its membership.
type Guest struct {
	Node      string // the name of its Node
	Server    bool
	Addresses []string // its known addresses, without prefix length
	// MayHaveK3s is true if the VM may be the machine that the cluster knows by this name. It is false if the VM
	// does not exist yet, or was seen without k3s data.
	MayHaveK3s bool
	// MachineID is the VM's observed machine-id; empty if unknown.
	MachineID string
	// Down is true if k3s was seen not to run. The Node's status is then stale.
	Down bool
	// Joining is true if this VM is known never to have finished a join.
	Joining bool
}

// Owns reports whether an etcd member belongs to the guest.
func (g Guest) Owns(e *homelabv1.EtcdMember) bool {
	if e.GetName() == "" {
		return g.HasPeer(e)
	}
	return k3s.IsEtcdMemberOf(e.GetName(), g.Node)
}

// HasPeer reports whether a peer URL of the member has one of the guest's addresses.
func (g Guest) HasPeer(e *homelabv1.EtcdMember) bool {
	return slices.ContainsFunc(e.GetPeerUrls(), func(url string) bool {
		return slices.ContainsFunc(g.Addresses, func(a string) bool {
			return strings.Contains(url, "//"+a+":") || strings.Contains(url, "//["+a+"]:")
		})
	})
}

// Membership is a guest's status in the cluster.
type Membership string

// The memberships.
const (
	Unknown   Membership = "unknown"   // the cluster does not answer
	Healthy   Membership = "healthy"   // Ready, a healthy voter if a server
	None      Membership = "none"      // seen not to be a node of the cluster, or its join did not end
	Unhealthy Membership = "unhealthy" // a node with a fault
	Stale     Membership = "stale"     // the cluster still has the Node or etcd member of an earlier VM of it
	Stray     Membership = "stray"     // its k3s has data that the cluster cannot use
)

// Membership returns the guest's membership and the reason. If the API does not answer, the result is Unknown, never None. The
// result is also Unknown while etcd is full, because no Node can change then.
func (c *State) Membership(g Guest) (Membership, string) {
	if c.Lost != "" {
		return Unknown, "the cluster is lost"
	}
	if _, etcd := c.NodeAndEtcdMember(g); c.IsEtcdFull() && !fact.IsNo(etcd.GetHealthy()) {
		return Unknown, "the node cannot post its status while etcd is full"
	}
	if !fact.IsYes(c.API) {
		return Unknown, "the k3s API does not respond" + blocker.ReasonSuffix(c.API)
	}
	if c.Split != "" {
		return Unknown, "membership unknown: " + c.Split
	}
	if g.Server && !fact.IsYes(c.Etcd) {
		return Unknown, "etcd does not respond" + blocker.ReasonSuffix(c.Etcd)
	}

	name := g.Node
	node, etcd := c.NodeAndEtcdMember(g)
	voter := etcd != nil && !etcd.GetLearner() && etcd.GetName() != ""
	switch {
	case node == nil && etcd != nil && !voter:
		return None, "the node did not finish joining, and is still an etcd learner"
	case node == nil && !voter:
		return None, ""
	}

	if !g.MayHaveK3s {
		what := "node " + name
		if node == nil {
			what = "etcd member " + etcd.GetName()
		}
		return Stale, what + " is still in the cluster, from an earlier VM or a restored snapshot"
	}

	switch {
	case etcd.GetLearner(), node == nil && g.Joining:
		return None, "the node did not finish joining"
	case node == nil:
		return Unhealthy, "etcd member " + etcd.GetName() + " exists, but its Node object does not"
	case etcd == nil && g.Server && g.Joining:
		return None, "the node did not finish joining"
	case etcd == nil && g.Server:
		return Unhealthy, "node " + name + " exists, but its etcd member does not"
	}
	return judgeMembership(g, node, etcd)
}

// judgeMembership judges a guest by its Node and, for a server, by its etcd member.
func judgeMembership(g Guest, node *homelabv1.Node, etcd *homelabv1.EtcdMember) (Membership, string) {
	name := node.GetName()
	switch {
	case fact.IsNo(node.GetReady()) && g.Joining:
		return None, "node " + name + " did not finish joining, and is not Ready"
	case fact.IsNo(node.GetReady()):
		return Unhealthy, "node " + name + " is not Ready" + blocker.ReasonSuffix(node.GetReady())
	case !fact.IsYes(node.GetReady()):
		return Unknown, "it is unknown whether node " + name + " is Ready" + blocker.ReasonSuffix(node.GetReady())
	case g.Down && g.Joining:
		return None, "the node did not finish joining, and k3s is not running"
	case g.Down:
		return Unhealthy, "k3s is not running, although node " + name + " is still shown as Ready"
	case etcd == nil || fact.IsYes(etcd.GetHealthy()):
		return Healthy, ""
	case fact.IsNo(etcd.GetHealthy()):
		return Unhealthy, "etcd member " + etcd.GetName() + " is not healthy" + blocker.ReasonSuffix(etcd.GetHealthy())
	}
	return Unknown, "it is unknown whether its etcd member " + etcd.GetName() + " is healthy" + blocker.ReasonSuffix(etcd.GetHealthy())
}
