package reconcile

import (
	"context"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// BySnapshots is the requester of the runs that take periodic etcd snapshots.
const BySnapshots = "snapshots"

// SnapshotIfDue starts a run in the background if an etcd snapshot is due. The store has the time of the last
// snapshot, so a controller that was off catches up. Of several controllers, the one that gets the run lock takes
// the snapshot.
func (r *Reconciler) SnapshotIfDue(ctx context.Context, sp *spec.Spec, w fleet.State) {
	t := &r.tasksOf(w.SpecID()).snapshotting
	if w.Paused != "" || !r.isReady(t) {
		return
	}
	last, err := r.fleet.Store.Snapshots.Get(ctx, w.SpecID())
	if err != nil || !r.isSnapshotDue(sp, w, last.Of(w.Cluster)) || !r.isLockFree(ctx) {
		return
	}

	if st := r.fleet.Assess(sp, w); slices.ContainsFunc(st.Servers, st.IsInOpenMove) { // the attempt would count as a failure
		return
	}

	w.Request = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpSnapshot}}
	p := r.planner.Make(sp, w)
	r.start(t, func() time.Duration {
		failure := ""
		if len(p.GetSteps()) > 0 {
			if err := r.runUnattended(ctx, BySnapshots, "snapshot", sp, p, w.Request); err != nil {
				failure = remediation.TextOf(err).WithoutFixes()
			}
		} else if notes := p.GetNotes(); len(notes) > 0 {
			failure = remediation.TextIn(notes[0]).WithoutFixes()
		}
		if failure != "" { // otherwise the run has recorded the snapshot
			engine.RecordSnapshotFailure(context.WithoutCancel(ctx), r.fleet, w.SpecID(), last, failure)
		}
		return 0 // the store has the time of the attempt
	})
}

// isSnapshotDue reports whether the cluster has no snapshot or only an old one, and the pause after a failed attempt is over.
// Restored servers bring a cluster that the record does not know yet. The run records it first.
func (r *Reconciler) isSnapshotDue(sp *spec.Spec, w fleet.State, last store.SnapshotStatus) bool {
	since := engine.SnapshotsSince(sp, w, last)
	if since.IsZero() || r.fleet.Now().Sub(last.Tried) < r.engine.Timing.SnapshotRetry {
		return false
	}
	every := sp.K3s.Snapshots.Every
	if len(last.Hosts) == 1 && countReachableHosts(sp, w) > 1 {
		every /= 4 // the last snapshot has no second copy, and a new snapshot can get one
	}
	return last.At.IsZero() || w.HasClusterToRecord || r.fleet.Now().Sub(since) >= every
}

// countReachableHosts counts the enabled hosts that answer.
func countReachableHosts(sp *spec.Spec, w fleet.State) (n int) {
	for name, h := range sp.Hosts {
		if h.Enabled && fleet.IsReachable(w.Hosts[name]) {
			n++
		}
	}
	return n
}

// IsSnapshotOverdue reports whether a periodic snapshot should have been taken by now, including one retry.
func (r *Reconciler) IsSnapshotOverdue(sp *spec.Spec, w fleet.State, last store.SnapshotStatus) bool {
	since := engine.SnapshotsSince(sp, w, last)
	return !since.IsZero() && r.fleet.Now().Sub(since) > sp.K3s.Snapshots.Every+r.engine.Timing.SnapshotRetry
}
