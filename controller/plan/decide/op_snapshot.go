package decide

import (
	"cmp"

	"github.com/homeiac/homelab/controller/plan/assess"
)

// snapshotCluster takes an etcd snapshot.
func snapshotCluster(p *planner, _ assess.Operation) { snapshot(p, "") }

// snapshot takes an etcd snapshot through the first healthy server, and reports whether there is one. An empty reason
// names the server.
func snapshot(p *planner, reason string) bool {
	server, v := serverFor(p, nil, "no server can take a snapshot")
	if v.Blocks() {
		p.noteFleet(v)
		return false
	}
	p.add(Decision{Kind: Snapshot, Cause: Requested, Reason: cmp.Or(reason, "of etcd, taken from "+server.Name), Details: Details{Via: server}})
	return true
}
