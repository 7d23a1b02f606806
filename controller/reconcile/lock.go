package reconcile

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// fleetLock implements engine.FleetLock for one request.
type fleetLock struct {
	reconciler *Reconciler
	by         string
	onLost     func()

	held     *store.Lock
	released chan struct{}
}

func (l *fleetLock) Held() *store.Lock { return l.held }

func (l *fleetLock) acquire(ctx context.Context, announce func()) error {
	lock, err := l.reconciler.acquireLock(ctx, l.by, announce)
	if err != nil {
		return err
	}

	released := make(chan struct{})
	l.held = lock
	l.released = released
	go func() {
		<-lock.Lost()
		select {
		case <-released:
		default:
			l.onLost()
		}
	}()
	return nil
}

// Await waits for any holder, because the request has worked for too long to give up.
func (l *fleetLock) Await(ctx context.Context, announce func()) (err error) {
	announce = sync.OnceFunc(announce)
	wait.Until(ctx, l.reconciler.engine.Timing.Poll, wait.Forever, func() bool {
		if err = l.acquire(ctx, announce); errors.Is(err, errdefs.ErrBusy) {
			announce()
			return false
		}
		return true
	})
	return err
}

func (l *fleetLock) Release() {
	if l.held == nil {
		return
	}
	close(l.released)
	l.held.Unlock()
	l.held = nil
}

// housekeeping are the requesters of runs that no person can foresee, and that must therefore fail no command.
var housekeeping = []string{BySnapshots, BySnippets, ByReturn}

// acquireLock takes the run lock. It waits for housekeeping, and for the lock of a dead controller, which expires within seconds. For any
// other holder it returns ErrBusy at once.
func (r *Reconciler) acquireLock(ctx context.Context, by string, announce func()) (lock *store.Lock, err error) {
	f := r.fleet
	announce = sync.OnceFunc(announce)
	until := f.Now().Add(r.engine.Timing.RunLock)
	wait.Until(ctx, r.engine.Timing.Poll, wait.Forever, func() bool {
		lock, err = f.Store.RunLock.Acquire(ctx, by, f.Now())
		if !errors.Is(err, errdefs.ErrBusy) {
			return true
		}

		holder, held, heldErr := f.Store.RunLock.Holder(ctx)
		switch {
		case heldErr != nil:
			err = heldErr
			return true
		case !held:
			return false
		case slices.Contains(housekeeping, holder.By) && by != holder.By:
			announce()
			return false
		}
		return r.hooks.ControllerAlive(ctx, holder.Controller) || f.Now().After(until)
	})
	return lock, err
}

func (r *Reconciler) isLockFree(ctx context.Context) bool {
	_, held, err := r.fleet.Store.RunLock.Holder(ctx)
	return err == nil && !held
}

// isIdle reports whether no run can be working on a goal.
func (r *Reconciler) isIdle(ctx context.Context, goalID string) bool {
	active, err := r.fleet.Store.Runs.Active(ctx)
	return err == nil && !slices.ContainsFunc(active, func(a store.ActiveRun) bool { return a.GoalID == goalID }) && r.isLockFree(ctx)
}

// WithRunLock calls do with the run lock held, so that no restore or snapshot is in progress.
func (r *Reconciler) WithRunLock(ctx context.Context, by string, do func() error) error {
	lock, err := r.acquireLock(ctx, by, func() {})
	if err != nil {
		return err
	}
	defer lock.Unlock()
	return do()
}
