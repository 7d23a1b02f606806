package reconcile

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// newLockedReconciler returns a Reconciler without agents, and the run lock, which holder has taken.
func newLockedReconciler(t *testing.T, holder string, holderAlive bool) (*Reconciler, *store.Lock) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	st, err := store.Open(t.Context(), store.Config{Dir: t.TempDir(), Fleet: fleettest.Name, Controller: "controller-1", Log: log, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	lock, err := st.RunLock.Acquire(t.Context(), holder, fleettest.Noon)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(lock.Unlock)
	f := &fleet.Fleet{Store: st, Log: log, Now: time.Now, Observer: &fleet.Observer{}, Tracker: &fleet.Tracker{}}
	r := New(f, nil, engine.New(f, nil, nil), Hooks{ControllerAlive: func(context.Context, string) bool { return holderAlive }})
	r.engine.Timing.Poll = time.Millisecond
	return r, lock
}

func TestWaitForRunLockDependsOnHolder(t *testing.T) {
	for name, c := range map[string]struct {
		holder string
		alive  bool
		want   error
	}{
		"a person at a live controller": {"admin@laptop", true, errdefs.ErrBusy},
		"a dead controller":             {"admin@laptop", false, nil},
		// Nobody knows when the controller takes a snapshot, so that must not fail a command.
		"a periodic snapshot": {BySnapshots, true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, held := newLockedReconciler(t, c.holder, c.alive)
			calls := 0
			r.fleet.Now = func() time.Time {
				calls++
				if calls == 3 { // after the first attempt
					held.Unlock()
				}
				return fleettest.Noon
			}

			lock, err := r.acquireLock(t.Context(), "admin@desktop", func() {})
			if !errors.Is(err, c.want) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if err == nil {
				lock.Unlock()
			}
		})
	}
}

func TestCommandWaitsForHousekeepingOfAnyLength(t *testing.T) {
	r, held := newLockedReconciler(t, BySnapshots, true)
	r.engine.Timing.RunLock = -time.Second

	lock, err := r.acquireLock(t.Context(), "admin@laptop", held.Unlock)
	if err != nil {
		t.Fatal(err)
	}
	lock.Unlock()
}

// Two controllers can find the same goal interrupted. The entry of the slower one would hide the goal's result.
func TestAttemptThatFindsTheLockTakenIsNotAudited(t *testing.T) {
	t.Parallel()
	r, _ := newLockedReconciler(t, "admin@laptop", true)
	r.hooks.Audit = func(context.Context, store.AuditEntry) (func(rpc.Outcome), error) {
		return nil, errors.New("the attempt was audited")
	}

	err := r.runAudited(t.Context(), ByGoal, nil, request.Stage{Resumed: true})
	if !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("error = %v, want ErrBusy", err)
	}
}
