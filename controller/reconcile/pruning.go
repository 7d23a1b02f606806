package reconcile

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// ByPruning is the requester of the runs that prune archives.
const ByPruning = "pruning"

// maxListAge is the age of the oldest list by which archives are pruned.
const maxListAge = 5 * time.Minute

// pruningTask is the state of the pruning of one Spec's archives. A controller that starts has none, and tries at once.
type pruningTask struct {
	task
	settled atomic.Pointer[pruningResult]
}

// pruningResult says that a listing has left nothing to prune, or why the pruning has failed.
type pruningResult struct {
	listed  time.Time
	failure string
}

// PruneArchives starts the pruning of a Spec's archives in the background, once after each listing of their storage.
func (r *Reconciler) PruneArchives(ctx context.Context, sp *spec.Spec, w fleet.State) {
	t := &r.tasksOf(w.SpecID()).pruning
	if sp.BackupStorage() == "" {
		t.settled.Store(nil)
		return
	}

	listed := w.LastListing(sp.BackupStorage())
	last := t.settled.Load()
	isDue := !listed.IsZero() && (last == nil || listed.After(last.listed))
	usesArchive := slices.ContainsFunc(w.Claims, records.GuestClaim.IsLong)
	if !isDue || usesArchive || w.Paused != "" || w.IsRecovered() || !r.isReady(&t.task) || !r.isLockFree(ctx) {
		return
	}

	r.start(&t.task, func() time.Duration {
		if result := r.pruneArchives(r.life, sp, w); result != nil {
			t.settled.Store(result)
		}
		return 0
	})
}

// pruneArchives returns nil if the next check must try again.
func (r *Reconciler) pruneArchives(ctx context.Context, sp *spec.Spec, w fleet.State) *pruningResult {
	storage := sp.BackupStorage()
	if err := r.fleet.ProtectLosses(ctx, r.fleet.Assess(sp, w)); err != nil { // homelab itself does not prune such an archive
		r.fleet.Log.Warn("protection of an archive not changed", "error", err)
	}
	held, err := r.fleet.Store.Volumes.Protected(ctx)
	if err != nil {
		return nil
	}

	w.Request = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpPruneArchives, HeldArchives: slices.Collect(maps.Keys(held))}}
	p := r.planner.Make(sp, w)
	if len(p.GetSteps()) > 0 {
		r.fleet.RefreshJobStorage(ctx, sp, &w, maxListAge)
		p = r.planner.Make(sp, w)
	}

	isStale := r.fleet.Now().Sub(w.LastListing(storage)) > maxListAge // the storage sleeps
	switch {
	case r.fleet.Assess(sp, w).IsArchiveInUse():
		return nil
	case len(p.GetSteps()) == 0, isStale:
		return &pruningResult{listed: w.LastListing(storage)}
	}

	err = r.runUnattended(ctx, ByPruning, "prune archives", sp, p, w.Request)
	r.fleet.RefreshJobStorage(ctx, sp, &w, 0)
	if _, hasFailed := errors.AsType[stepFailure](err); !hasFailed {
		return nil // a released archive may be surplus, or another run was in the way
	}
	return &pruningResult{listed: w.LastListing(storage), failure: remediation.TextOf(err).WithoutFixes()}
}

// requestPruning makes the next check plan the pruning again, because a person's run may have changed a retention.
func (r *Reconciler) requestPruning() {
	for _, tasks := range r.tasks.Range {
		if tasks, ok := tasks.(*specTasks); ok {
			if last := tasks.pruning.settled.Load(); last != nil {
				tasks.pruning.settled.Store(&pruningResult{failure: last.failure})
			}
		}
	}
}

// PruningFailure returns why the last pruning of a Spec's archives has failed, or "".
func (r *Reconciler) PruningFailure(id store.SpecID) string {
	if last := r.tasksOf(id).pruning.settled.Load(); last != nil {
		return last.failure
	}
	return ""
}
