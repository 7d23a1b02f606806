// Package reconcile decides which plan runs when. It takes the run lock, hands the stages of a request to package engine in turn,
// and stores a goal so that it goes on after a restart. It also starts the runs that no person asks for: returns, healing, placing
// snippets, periodic etcd snapshots, updates in a window, the pruning of archives, and tests of backups.
package reconcile

import (
	"context"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// Hooks are what the Reconciler needs from the controller around it. All must be set.
type Hooks struct {
	// ControllerAlive reports whether the named controller still runs.
	ControllerAlive func(ctx context.Context, name string) bool
	// Audit records the start of a run that no person asked for. The returned function records its end.
	Audit func(ctx context.Context, a store.AuditEntry) (end func(rpc.Outcome), err error)
}

// Reconciler starts the runs of one controller.
type Reconciler struct {
	fleet   *fleet.Fleet
	planner *request.Planner
	engine  *engine.Engine
	hooks   Hooks

	// life ends at Shutdown. A running step goes on after the call that asked for it, but not after life.
	life     context.Context
	shutdown context.CancelCauseFunc
	runs     sync.WaitGroup

	startedAt time.Time
	cancels   cancelRegistry
	tasks     sync.Map // the *specTasks of each store.SpecID
	goals     sync.Map // the *task of each interrupted goal, by its ID
}

// New returns the Reconciler of a fleet.
func New(f *fleet.Fleet, planner *request.Planner, runner *engine.Engine, hooks Hooks) *Reconciler {
	r := &Reconciler{fleet: f, planner: planner, engine: runner, hooks: hooks, startedAt: f.Now()}
	r.life, r.shutdown = context.WithCancelCause(context.Background())
	return r
}

// Reconcile starts in the background what is due for a stored Spec. w must be a state with checks of its guests.
func (r *Reconciler) Reconcile(ctx context.Context, sp *spec.Spec, w fleet.State) {
	for _, g := range w.Specs.Own.Goals {
		if r.resumeGoal(ctx, g, sp, w) {
			break // the goal is about to take the fleet's lock
		}
	}
	r.returnGuests(ctx, sp, w)
	r.Heal(ctx, sp, w)
	r.PlaceSnippets(ctx, sp, w)
	r.UpdateInWindow(ctx, sp, w)
	r.PruneArchives(ctx, sp, w)
	r.testArchiveIfDue(ctx, sp, w)
	if w.Specs.Own.DiscardedFor == "" {
		r.SnapshotIfDue(ctx, sp, w)
	}
}

// Shutdown interrupts all runs. Steps that were sent continue on their hosts.
func (r *Reconciler) Shutdown() { r.shutdown(engine.ErrShutdown) }

// Wait waits until all runs have ended and are recorded.
func (r *Reconciler) Wait() { r.runs.Wait() }

// specTasks is the state of all that runs in the background for one Spec.
type specTasks struct {
	returning, healing, placing, updating, snapshotting, testing task
	pruning                                                      pruningTask
}

func (r *Reconciler) tasksOf(id store.SpecID) *specTasks {
	u, _ := r.tasks.LoadOrStore(id, &specTasks{})
	return u.(*specTasks) //nolint:forcetypeassert // the map holds nothing else
}
