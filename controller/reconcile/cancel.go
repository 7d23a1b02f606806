package reconcile

import (
	"context"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// maxEarlyStops is how many stops are remembered for goals that have not arrived yet.
const maxEarlyStops = 16

// cancelRegistry holds the requests that continue without their callers.
type cancelRegistry struct {
	mu      sync.Mutex
	running map[string]context.CancelCauseFunc // by id
	// earlyStops are ids that StopGoal did not find. After Ctrl-C, StopGoal can overtake the request itself.
	earlyStops []string
}

// Detach returns a context for the goal with this id. The context has the values of ctx, but ends only at StopGoal,
// Shutdown or release. The caller must call release when the goal has ended.
func (r *Reconciler) Detach(ctx context.Context, id string) (detached context.Context, release func(), err error) {
	g := &r.cancels
	g.mu.Lock()
	defer g.mu.Unlock()

	switch {
	case slices.Contains(g.earlyStops, id):
		return nil, nil, errdefs.Errorf(errdefs.ErrRefused, "nothing was done: the request was stopped before it started")
	case g.running[id] != nil:
		return nil, nil, errdefs.Errorf(errdefs.ErrBusy, "this request is already running; %v", remediation.FollowRun.To("to watch it"))
	case g.running == nil:
		g.running = make(map[string]context.CancelCauseFunc)
	}

	detached, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	unbind := context.AfterFunc(r.life, func() { stop(engine.ErrShutdown) })
	g.running[id] = stop
	return detached, func() {
		unbind()
		stop(nil)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.running, id)
	}, nil
}

// StopGoal ends the goal with an id, whether it runs or waits in the store. It reports whether there was one.
func (r *Reconciler) StopGoal(ctx context.Context, id string) (bool, error) {
	if r.cancels.stop(id) {
		return true, nil
	}
	set, err := r.fleet.Specs(ctx)
	if err != nil || !r.isIdle(ctx, id) { // only the controller that runs a goal can stop it
		return false, err
	}
	for _, one := range set.All {
		if one.Goal(id) != nil {
			return r.fleet.Store.Goals.Cancel(ctx, one.ID, id)
		}
	}
	return false, nil
}

// stop ends the context that Detach returned for id, and reports whether there was one.
func (r *cancelRegistry) stop(id string) (wasRunning bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if stop := r.running[id]; stop != nil {
		stop(nil)
		return true
	}
	r.earlyStops = append(r.earlyStops[max(0, len(r.earlyStops)-maxEarlyStops+1):], id)
	return false
}
