package reconcile

import (
	"context"
	"errors"
	"slices"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// acquireLock takes the run lock. It waits for the lock of a dead controller, which expires within seconds, and for
// the lock of a periodic snapshot, of snippets or of pruning. For any other holder it returns ErrBusy at once.
func (r *Reconciler) acquireLock(ctx context.Context, by string) (lock *store.Lock, err error) {
	f := r.fleet
	until := f.Now().Add(r.engine.Timing.RunLock)
	wait.Until(ctx, r.engine.Timing.Poll, wait.Forever, func() bool {
		lock, err = f.Store.RunLock.Acquire(ctx, by, f.Now())
		if !errors.Is(err, errdefs.ErrBusy) {
			return true
		}

		holder, held, heldErr := f.Store.RunLock.Holder(ctx)
		if heldErr != nil {
			err = heldErr
			return true
		}
		brief := slices.Contains([]string{BySnapshots, BySnippets, ByPruning}, holder.By) && by != holder.By
		staysHeld := held && !brief && r.hooks.ControllerAlive(ctx, holder.Controller)
		return staysHeld || f.Now().After(until)
	})
	return lock, err
}

// awaitLock is acquireLock for a request that has worked for too long to give up. It waits for any holder.
func (r *Reconciler) awaitLock(ctx context.Context, by string, report func(*homelabv1.Event)) (lock *store.Lock, err error) {
	announce := sync.OnceFunc(func() {
		report(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Time: timestamppb.New(r.fleet.Now()), Text: "another run is in progress"})
	})
	wait.Until(ctx, r.engine.Timing.Poll, wait.Forever, func() bool {
		if lock, err = r.acquireLock(ctx, by); errors.Is(err, errdefs.ErrBusy) {
			announce()
			return false
		}
		return true
	})
	return lock, err
}

func (r *Reconciler) isLockFree(ctx context.Context) bool {
	_, held, err := r.fleet.Store.RunLock.Holder(ctx)
	return err == nil && !held
}

// WithRunLock calls do with the run lock held, so that no restore or snapshot is in progress.
func (r *Reconciler) WithRunLock(ctx context.Context, by string, do func() error) error {
	lock, err := r.acquireLock(ctx, by)
	if err != nil {
		return err
	}
	defer lock.Unlock()
	return do()
}
