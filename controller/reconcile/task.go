package reconcile

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
)

// task is the state of one kind of work in the background.
type task struct {
	running atomic.Bool
	after   atomic.Int64 // no work starts before this time, in Unix nanoseconds
}

// isReady reports whether a task neither runs, nor rests after its last attempt.
func (r *Reconciler) isReady(t *task) bool {
	return !t.running.Load() && r.fleet.Now().UnixNano() >= t.after.Load()
}

// mayStart reports whether a task may change something now. The Spec from a backup may be older than the user's file.
func (r *Reconciler) mayStart(ctx context.Context, t *task, w fleet.State) bool {
	return w.Paused == "" && !w.IsRecovered() && r.isReady(t) && r.isLockFree(ctx)
}

// start runs work in the background, unless the task already runs. work returns how long the task rests afterwards.
func (r *Reconciler) start(t *task, work func() (rest time.Duration)) {
	if !t.running.CompareAndSwap(false, true) {
		return
	}

	r.runs.Go(func() {
		defer t.running.Store(false)
		if rest := work(); rest > 0 {
			t.after.Store(r.fleet.Now().Add(rest).UnixNano())
		}
	})
}
