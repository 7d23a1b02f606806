package engine

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// newLockedEngine returns an engine without agents, and the run lock.
func newLockedEngine(t *testing.T) (*Engine, *store.Lock) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	st, err := store.Open(t.Context(), store.Config{Dir: t.TempDir(), Fleet: fleettest.Name, Controller: "controller-1", Log: log, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	lock, err := st.RunLock.Acquire(t.Context(), "admin@laptop", fleettest.Noon)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(lock.Unlock)
	e := New(&fleet.Fleet{Store: st, Log: log, Now: time.Now}, nil, nil)
	e.Timing.Poll = time.Millisecond
	return e, lock
}

// The run has neither a dispatcher nor agents, so an attempt to send the step would panic.
func TestStepsAreNotSentAfterRunLockIsLost(t *testing.T) {
	t.Parallel()
	e, lock := newLockedEngine(t)
	lock.Unlock()
	r := &run{fleet: e.fleet, life: t.Context(), lock: lock, poller: &poller{}}
	if _, o := r.sendWithRetries(t.Context(), &homelabv1.Step{Action: homelabv1.Action_ACTION_START}); !errors.Is(o.err, store.ErrLockLost) {
		t.Errorf("sendWithRetries = %v, want %v", o.err, store.ErrLockLost)
	}
}
