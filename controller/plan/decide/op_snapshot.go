package decide

import (
	"cmp"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
)

// snapshotCluster takes an etcd snapshot.
func snapshotCluster(p *planner, _ assess.Operation) { snapshot(p, "") }

// snapshot takes an etcd snapshot through the first healthy server, and reports whether there is one. An empty reason
// names the server.
func snapshot(p *planner, reason string) bool {
	server, v := healthyServer(p, nil)
	if v.Blocks() {
		v.Text = strings.Replace(v.Text, "no other server can remove it from the cluster", "no server can take a snapshot", 1)
		p.noteFleet(v)
		return false
	}
	p.add(Decision{Kind: Snapshot, Cause: Requested, Reason: cmp.Or(reason, "of etcd, taken from "+server.Name), Details: Details{Via: server}})
	return true
}
