package fleettest

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
)

// Cluster is a model of k3s, with its Nodes and etcd members. It is not safe for concurrent use.
type Cluster struct {
	// Nodes and Members are by the name of the Node.
	Nodes   map[string]*homelabv1.Node
	Members map[string]*homelabv1.EtcdMember
	// Joins is how many nodes have ever joined.
	Joins int
}

// NewCluster returns a cluster without nodes.
func NewCluster() *Cluster {
	return &Cluster{Nodes: map[string]*homelabv1.Node{}, Members: map[string]*homelabv1.EtcdMember{}}
}

// Register adds a Ready Node, and a voter for a server. Like k3s, it refuses a name that is taken.
func (c *Cluster) Register(name, address string, want *homelabv1.K3SWant) error {
	if c.Nodes[name] != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "duplicate node name")
	}

	c.Joins++
	node := &homelabv1.Node{
		Name: name, Uid: fmt.Sprint("uid-", c.Joins), Ready: fact.Yes(""), Version: want.GetVersion(), Address: address,
		Server: want.GetRole() == homelabv1.Role_ROLE_SERVER,
	}
	c.Nodes[name] = node
	if !node.GetServer() {
		return nil
	}

	node.EtcdName = fmt.Sprintf("%s-%08x", name, c.Joins)
	c.Members[name] = &homelabv1.EtcdMember{
		Id: fmt.Sprintf("%x", c.Joins), Name: node.GetEtcdName(), PeerUrls: []string{"https://" + address + ":2380"}, Healthy: fact.Yes(""),
	}
	return nil
}

// SetResponding says whether the k3s of a node responds. An unknown node is ignored.
func (c *Cluster) SetResponding(name string, responds bool) {
	truth := homelabv1.Truth_TRUTH_NO
	if responds {
		truth = homelabv1.Truth_TRUTH_YES
	}

	if node := c.Nodes[name]; node != nil {
		node.Ready = &homelabv1.Fact{Truth: truth}
	}
	if member := c.Members[name]; member != nil {
		member.Healthy = &homelabv1.Fact{Truth: truth}
	}
}

// Cordon cordons a Node. A person's cordon stays that person's.
func (c *Cluster) Cordon(name string) {
	if node := c.Nodes[name]; node != nil {
		node.OwnCordon = node.GetOwnCordon() || !node.GetCordoned()
		node.Cordoned = true
	}
}

// Uncordon lifts the cordon of a Node. With ownOnly, a person's cordon stays.
func (c *Cluster) Uncordon(name string, ownOnly bool) {
	if node := c.Nodes[name]; node != nil && (node.GetOwnCordon() || !ownOnly) {
		node.Cordoned = false
		node.OwnCordon = false
	}
}

// Remove removes the etcd member and the Node of a guest, and reports each removal as a program with its arguments.
func (c *Cluster) Remove(ref *homelabv1.MemberRef, report func(program string, args ...string)) error {
	name := ref.GetNode()
	if member := c.Members[name]; member != nil {
		if member.GetId() != ref.GetEtcdId() || member.GetName() != ref.GetEtcdName() {
			return errdefs.Errorf(errdefs.ErrRefused, "member %s is another one than %s", member.GetId(), ref.GetEtcdId())
		}
		report("etcd", "member", "remove")
		delete(c.Members, name)
	}

	if node := c.Nodes[name]; node != nil {
		if node.GetUid() != ref.GetNodeUid() {
			return errdefs.Errorf(errdefs.ErrRefused, "Node %s is another one", name)
		}
		report("node", "delete")
		delete(c.Nodes, name)
	}
	return nil
}

// Views returns copies of the Nodes and members, as a server with a quorum reports them.
func (c *Cluster) Views() (*homelabv1.NodesView, *homelabv1.EtcdView) {
	nodes := &homelabv1.NodesView{Known: fact.Yes(""), VolumesKnown: fact.Yes(""), Nodes: cloneSorted(c.Nodes)}
	return nodes, &homelabv1.EtcdView{Known: fact.Yes(""), Members: cloneSorted(c.Members), ClusterId: "c1"}
}

func cloneSorted[M proto.Message](all map[string]M) []M {
	var list []M
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, proto.CloneOf(all[name]))
	}
	return list
}
