package reconcile

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// ByPruning is the requester of the runs that prune archives.
const ByPruning = "pruning"

const (
	// maxListAge is the age of the oldest list by which archives are pruned.
	maxListAge = 5 * time.Minute
	// maxCountWait is how long the pruning waits for the totals of a backup before that is a problem.
	maxCountWait = 12 * time.Hour
)

// pruningTask is the state of the pruning of one Spec's archives. A controller that starts has none, and tries at once.
type pruningTask struct {
	task
	settled atomic.Pointer[pruningResult]
	// lastRun is when the last run has ended, and waitsSince when the wait for totals began. Only the started task uses them.
	lastRun, waitsSince time.Time
}

// pruningResult says that a listing has left nothing to prune, or why the pruning has failed.
type pruningResult struct {
	listed  time.Time
	failure string
}

// isDue reports whether there is a new listing, and no run uses an archive.
func (t *pruningTask) isDue(listed time.Time, claims []records.GuestClaim) bool {
	last := t.settled.Load()
	return !listed.IsZero() && (last == nil || listed.After(last.listed)) && !slices.ContainsFunc(claims, records.GuestClaim.IsLong)
}

// PruneArchives starts the pruning of a Spec's archives in the background, once after each listing. The pruning also writes the holds.
func (r *Reconciler) PruneArchives(ctx context.Context, sp *spec.Spec, w fleet.State) {
	t := &r.tasksOf(w.SpecID()).pruning
	if !t.isDue(w.LastListing(""), w.Claims) || !r.mayStart(ctx, &t.task, w) {
		return
	}

	r.start(&t.task, func() time.Duration {
		if result := r.pruneArchives(r.life, t, sp, w); result != nil {
			t.settled.Store(result)
		}
		return 0
	})
}

// pruneArchives returns nil if the next check must try again.
func (r *Reconciler) pruneArchives(ctx context.Context, t *pruningTask, sp *spec.Spec, w fleet.State) *pruningResult {
	p, err := r.planPruning(ctx, t, sp, &w)
	if len(p.GetSteps()) > 0 {
		r.refreshStorages(ctx, p, &w, maxListAge)
		p, err = r.planPruning(ctx, t, sp, &w)
	}
	if err != nil || r.fleet.Assess(sp, w).IsArchiveInUse() {
		return nil
	}

	isStale := slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { // the storage sleeps
		return r.fleet.Now().Sub(w.LastListing(s.GetStorage())) > maxListAge
	})
	switch {
	case len(p.GetSteps()) == 0 && len(w.Request.Op.Pruning.Uncounted) > 0:
		return t.reportWait(r.fleet.Now())
	case len(p.GetSteps()) == 0, isStale:
		return &pruningResult{listed: w.LastListing("")}
	}

	err = r.runUnattended(ctx, ByPruning, "prune archives", sp, p, w.Request)
	t.lastRun = r.fleet.Now()
	r.refreshStorages(ctx, p, &w, 0)
	if _, hasFailed := errors.AsType[stepFailure](err); !hasFailed {
		return nil // an archive whose hold has ended may be surplus, or another run was in the way
	}
	return &pruningResult{listed: w.LastListing(""), failure: remediation.TextOf(err).WithoutFixes()}
}

// reportWait returns a failure once the totals are overdue. The next check tries again in any case.
func (t *pruningTask) reportWait(now time.Time) *pruningResult {
	if now.Sub(t.waitsSince) < maxCountWait {
		return nil
	}
	return &pruningResult{failure: "the file lists of the new backups cannot be read, because the backup storage hangs or a host agent is outdated"}
}

// planPruning first counts the files of the new backups, because those may show a loss.
func (r *Reconciler) planPruning(ctx context.Context, t *pruningTask, sp *spec.Spec, w *fleet.State) (*homelabv1.Plan, error) {
	uncounted, err := r.fleet.CountFiles(ctx, w)
	if err != nil {
		return nil, err
	}

	if len(uncounted) == 0 {
		t.waitsSince = time.Time{}
	} else if t.waitsSince.IsZero() {
		t.waitsSince = r.fleet.Now()
	}

	request := &assess.PruningRequest{
		Listed: w.LastListing(""), Uncounted: uncounted, IsSpaceCurrent: r.fleet.Now().Sub(t.lastRun) > maxListAge,
	}
	w.Request = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpPruneArchives, Pruning: request}}
	return r.planner.Make(sp, *w), nil
}

func (r *Reconciler) refreshStorages(ctx context.Context, p *homelabv1.Plan, w *fleet.State, maxAge time.Duration) {
	refreshed := map[string]bool{}
	for _, s := range p.GetSteps() {
		if !refreshed[s.GetStorage()] {
			refreshed[s.GetStorage()] = true
			r.fleet.RefreshStorage(ctx, s.GetStorage(), w, maxAge)
		}
	}
}

// requestPruning makes the next check plan the pruning again, because a run may have changed a retention or a hold.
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
