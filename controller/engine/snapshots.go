package engine

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// RecordSnapshotFailure stores why an attempt after the last snapshot has failed.
func RecordSnapshotFailure(ctx context.Context, f *fleet.Fleet, id store.SpecID, last store.SnapshotStatus, failure string) {
	last.Failed = failure
	last.Tried = f.Now().UTC()
	if err := f.Store.Snapshots.Put(ctx, id, last); err != nil {
		f.Log.Warn("failed snapshot not stored", "error", err)
	}
}

// takeFirstSnapshot takes a snapshot of a cluster that has none, at the end of a run that has changed something. A separate
// run would block the next command.
func (sr *stageRun) takeFirstSnapshot(w fleet.State) {
	last, err := sr.fleet.Store.Snapshots.Get(sr.life, sr.specID)
	if err == nil && last.Of(w.Cluster).At.IsZero() && !SnapshotsSince(sr.req.Spec, w, last).IsZero() {
		sr.takeSnapshot(w, last)
	}
}

// takeSnapshot takes a snapshot that the plan does not name. A failure does not fail the run; SnapshotIfDue tries again.
func (sr *stageRun) takeSnapshot(w fleet.State, last store.SnapshotStatus) {
	w.Request = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpSnapshot}}
	p := sr.planner.Make(sr.req.Spec, w)

	var err error
	if len(p.GetSteps()) > 0 {
		err = sr.run.sendUnplanned(w, p, p.GetSteps()[0])
	} else if sr.planning.restoring != "" {
		err = errors.New("no server is healthy")
	}
	if err != nil {
		sr.progress.warnf("", "the cluster has no etcd snapshot yet: %v\n%v", err, remediation.Snapshot.To("to take one"))
		RecordSnapshotFailure(sr.life, sr.fleet, sr.specID, last, remediation.TextOf(err).WithoutFixes())
	}
}

// SnapshotsSince returns when the current interval began: at the last snapshot, or at the creation of the cluster.
// It returns the zero time if snapshots are off, if the cluster uses SQLite, or if there is no cluster yet, as during a restore.
func SnapshotsSince(sp *spec.Spec, w fleet.State, last store.SnapshotStatus) time.Time {
	server := slices.ContainsFunc(sp.GuestNames(), func(name string) bool { return sp.Guests[name].IsServer() })
	sqlite := slices.ContainsFunc(sp.GuestNames(), func(name string) bool { return sp.Guests[name].IsServer() && w.Guests[name].SQLite })
	scheduled := sp.K3s != nil && sp.K3s.Snapshots.Every != 0
	hasCluster := server && w.Cluster.GetCaHash() != ""
	if !scheduled || !hasCluster || sqlite {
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
