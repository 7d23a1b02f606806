package decide

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// objectsDeletedByUpdate returns the objects that k3s deletes when a server is updated. Objects that hold data must be
// confirmed by name.
func objectsDeletedByUpdate(p *planner, g *assess.Guest, changes []*homelabv1.Change) (objects []string) {
	if !g.Want.IsServer() {
		return nil
	}

	losses := p.Drift(g).Manifests()
	if p.Spec.K3s.Charts().KeepManifests(changes) {
		losses = p.Drift(g).VIPManifest()
	}
	for _, id := range losses.Gone {
		objects = append(objects, string(id))
		if id.StoresData() {
			p.requireConfirmation(string(id))
		}
	}
	return objects
}

// warnOfDeletes lists all objects that the plan's updates delete, in one note.
func warnOfDeletes(p *planner) {
	var all []string
	for _, d := range p.result.Decisions {
		all = append(all, d.Deletes...)
	}
	if len(all) == 0 {
		return
	}

	text := "k3s will delete these objects, which are no longer in any manifest:"
	for _, id := range slices.Compact(slices.Sorted(slices.Values(all))) {
		text += "\n" + id
		if k3s.ObjectID(id).StoresData() {
			text += ", with all its data"
		}
	}
	p.noteFleet(blocker.Warning(text))
}

// NeedsSnapshot reports whether a decision deletes an object with data, or a Secret.
func (d *Decision) NeedsSnapshot() bool {
	return slices.ContainsFunc(d.Deletes, func(id string) bool { return k3s.ObjectID(id).NeedsSnapshot() })
}

// PrecedesDeletes reports whether a decision is the snapshot for those that need one.
func (d *Decision) PrecedesDeletes() bool { return d.Kind == Snapshot && d.Cause == SpecChanged }

// snapshotBeforeDeletes takes an etcd snapshot if a decision needs one. If no snapshot is possible, it warns instead.
func snapshotBeforeDeletes(p *planner) {
	if !slices.ContainsFunc(p.result.Decisions, func(d *Decision) bool { return !d.Blocked.Blocks() && d.NeedsSnapshot() }) {
		return
	}

	server, obstacle := serverFor(p, nil, "no server is available")
	if server != nil {
		server, obstacle = serverWithRoom(p, server)
	}
	if obstacle = cmp.Or(p.Cluster.CheckEtcd("a snapshot"), obstacle); obstacle.Blocks() {
		p.noteFleet(blocker.Warning("no etcd snapshot is taken before these objects are deleted: " + obstacle.Headline()))
		return
	}
	p.add(Decision{Kind: Snapshot, Cause: SpecChanged, Reason: "of etcd, before objects are deleted", Via: server})
}
