package assess

import (
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// A guest that another tool has made a node is a node, whatever its entry in the Spec says. The functions here compare
// the entry with the k3s that runs.

// K3sOf returns what is known of the k3s in a guest, or in the VM that is to become that guest.
func (st *State) K3sOf(g *Guest) (*homelabv1.K3SInstallation, *homelabv1.K3SLook) {
	if k := st.Desired.Inspection.K3s[g.Name]; k != nil {
		return k.GetInstallation(), k
	}
	return g.Installation(), g.Probe.GetK3S()
}

// CheckDeclaration refuses a node whose entry lacks its role or Node name, or has another. For a k3s that is not part of
// the Spec's cluster, it returns a warning.
func (st *State) CheckDeclaration(g *Guest) blocker.Reason {
	in, probe := st.K3sOf(g)
	hasNoData := LacksK3s(probe) || (in != nil && in.GetCaHash() == "")
	mayHaveOtherDataDir := len(in.GetObstacles()) > 0
	if (in == nil && !g.Adopted()) || (hasNoData && !mayHaveOtherDataDir) {
		return blocker.Reason{}
	}
	role := k3s.RoleOf(in.GetRole())
	name := in.GetNodeName()
	node := st.nodeAt(g)

	switch other := st.otherSpecWithCA(in.GetCaHash()); {
	case node != nil && (node.GetName() == name || fact.IsYes(node.GetReady())):
		name = node.GetName()
		role = k3s.Agent
		if node.GetServer() {
			role = k3s.Server
		}
	case in == nil:
		return blocker.Reason{}
	case other != "":
		return blocker.Refused(fmt.Sprintf("%s is the node %s in the cluster of Spec %s", g.Name, name, other)).With(
			st.EditKeyFix("guests."+g.Name, "move its entry to that Spec, with k3s: {role: %s, name: %s}", role, name))
	case !st.isOwnCluster(g, in, probe):
		return blocker.Warning(fmt.Sprintf("%s runs a k3s %s that is not part of this Spec's cluster; homelab does not drain it before a restart", g.Name, role))
	case fact.IsYes(st.Cluster.API) && st.Cluster.Node(name) == nil:
		return blocker.Reason{} // it was removed from the cluster
	}

	if m := g.Want.K3s; m != nil && m.Role == role && g.Want.NodeName() == name {
		return blocker.Reason{}
	}
	entry := fmt.Sprintf("{role: %s, name: %s}", role, name)
	if name == g.Name {
		entry = fmt.Sprintf("{role: %s}", role)
	}
	fix := remediation.Edit("guests."+g.Name+".k3s", entry, fmt.Sprintf(`write "k3s: %s" into guests.%s (%s)`, entry, g.Name, st.KeyPosition("guests."+g.Name)))
	return blocker.Refused(fmt.Sprintf("%s runs k3s as %s with the node name %s, but the Spec does not say so", g.Name, roleWord(role == k3s.Server), name)).With(fix)
}

// CheckDeclared is CheckDeclaration without its warning.
func (st *State) CheckDeclared(g *Guest) blocker.Reason {
	if reason := st.CheckDeclaration(g); reason.Kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
		return reason
	}
	return blocker.Reason{}
}

// nodeAt returns the Node that has one of the guest's addresses, or nil. It prefers a Node that is Ready.
func (st *State) nodeAt(g *Guest) (found *homelabv1.Node) {
	addresses := g.Addresses()
	for _, n := range st.Cluster.Nodes {
		owner := st.GuestOfNode(n.GetName())
		ofAnother := owner != nil && owner.Name != g.Name
		if !ofAnother && slices.Contains(addresses, n.GetAddress()) && !fact.IsYes(found.GetReady()) {
			found = n
		}
	}
	return found
}

// otherSpecWithCA returns the name of the other Spec whose cluster has that CA, or "".
func (st *State) otherSpecWithCA(caHash string) string {
	for _, other := range st.Desired.Others {
		if caHash != "" && other.CAHash == caHash && caHash != st.Desired.Cluster.GetCaHash() {
			return other.Spec.Name
		}
	}
	return ""
}

// isOwnCluster reports whether an installation belongs to the cluster that the Spec means. A Spec without servers names
// none. A restart then harms any k3s that has an etcd member, or that several of its guests share.
func (st *State) isOwnCluster(g *Guest, in *homelabv1.K3SInstallation, probe *homelabv1.K3SLook) bool {
	unknown := in.GetCaHash() == "" // any cluster may be the one
	if recorded := st.Desired.Cluster.GetCaHash(); recorded != "" {
		return unknown || recorded == in.GetCaHash()
	}
	sameCluster := func(other *Guest) bool {
		theirs, _ := st.K3sOf(other)
		return theirs != nil && (unknown || theirs.GetCaHash() == in.GetCaHash())
	}
	if len(st.Servers) > 0 || st.JoinsExisting() {
		return slices.ContainsFunc(st.Servers, sameCluster)
	}

	shared := slices.ContainsFunc(st.Guests, func(other *Guest) bool { return other.Name != g.Name && sameCluster(other) })
	return g.Adopted() && (shared || probe.GetDatastore() == homelabv1.Datastore_DATASTORE_ETCD)
}
