package engine

import (
	"context"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

// BySnapshots is the requester of the runs that take periodic etcd snapshots.
const BySnapshots = "snapshots"

// SnapshotIfDue starts a run in the background if an etcd snapshot is due. The store has the time of the last
// snapshot, so a controller that was off catches up. Of several controllers, the one that gets the run lock takes
// the snapshot.
func (e *Engine) SnapshotIfDue(ctx context.Context, sp *spec.Spec, w fleet.State) {
	if w.Paused != "" || e.snapshotting.Load() {
		return
	}
	last, err := e.fleet.Store.Snapshots.Get(ctx)
	if err != nil || !e.snapshotDue(sp, w, last) || !e.lockIsFree(ctx) {
		return
	}
	w.Request = fleet.Request{Op: &assess.Operation{Kind: assess.OpSnapshot}}
	p := e.makePlan(sp, w)
	e.snapshotting.Store(true)
	e.runs.Go(func() {
		defer e.snapshotting.Store(false)
		failure := ""
		if len(p.GetSteps()) > 0 {
			if err := e.runUnattended(ctx, BySnapshots, "snapshot", sp, p, w.Request); err != nil {
				failure = err.Error()
			}
		} else if notes := p.GetNotes(); len(notes) > 0 {
			failure = notes[0].GetText()
		}
		if failure == "" {
			return // the run has recorded the snapshot
		}
		last.Failed, last.Tried = failure, e.fleet.Now().UTC()
		if err := e.fleet.Store.Snapshots.Put(context.WithoutCancel(ctx), last); err != nil {
			e.fleet.Log.Warn("failed snapshot not stored", "error", err)
		}
	})
}

// snapshotDue reports whether the last snapshot is too old, and the pause after a failed attempt is over.
func (e *Engine) snapshotDue(sp *spec.Spec, w fleet.State, last store.SnapshotStatus) bool {
	since := snapshotsSince(sp, w, last)
	if since.IsZero() || e.fleet.Now().Sub(last.Tried) < e.Timing.SnapshotRetry {
		return false
	}
	every := sp.K3s.Snapshots.Every
	if len(last.Hosts) == 1 && answeringHosts(sp, w) > 1 {
		every /= 4 // the last snapshot has no second copy, and a new snapshot can get one
	}
	return e.fleet.Now().Sub(since) >= every
}

// answeringHosts counts the enabled hosts that answer.
func answeringHosts(sp *spec.Spec, w fleet.State) (n int) {
	for name, h := range sp.Hosts {
		if h.Enabled && fleet.Answers(w.Hosts[name]) {
			n++
		}
	}
	return n
}

// snapshotsSince returns when the current interval began: at the last snapshot, or at the creation of the cluster.
// It returns the zero time if snapshots are off, if there is no cluster yet, or if the cluster is being restored.
func snapshotsSince(sp *spec.Spec, w fleet.State, last store.SnapshotStatus) time.Time {
	server := slices.ContainsFunc(sp.GuestNames(), func(name string) bool { return sp.Guests[name].IsServer() })
	if sp.K3s == nil || sp.K3s.Snapshots.Every == 0 || w.Cluster.GetCaHash() == "" || w.Cluster.GetRestoration() != nil || !server {
		return time.Time{}
	}
	if !last.At.IsZero() {
		return last.At
	}
	created, err := time.Parse(time.RFC3339, w.Cluster.GetCreated())
	if err != nil {
		return time.Unix(0, 0)
	}
	return created
}

// SnapshotOverdue reports whether a periodic snapshot should have been taken by now, including one retry.
func (e *Engine) SnapshotOverdue(sp *spec.Spec, w fleet.State, last store.SnapshotStatus) bool {
	since := snapshotsSince(sp, w, last)
	return !since.IsZero() && e.fleet.Now().Sub(since) > sp.K3s.Snapshots.Every+e.Timing.SnapshotRetry
}
