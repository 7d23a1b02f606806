package engine

import (
	"context"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// activeRun keeps the claims of a run in the store. A run writes a claim before it reads the others, so of two runs that claim
// one guest, at least one sees the other.
type activeRun struct {
	table store.RunTable
	key   *store.Lock

	mu    sync.Mutex
	state store.ActiveRun
}

func beginActiveRun(ctx context.Context, table store.RunTable, fleetLock *store.Lock, record *controllerv1.RunRecord, unattended bool) (*activeRun, error) {
	state := store.ActiveRun{
		By: record.GetBy(), Since: record.GetStarted().AsTime(),
		Run: record.GetRun(), GoalID: record.GetGoalId(), Unattended: unattended, Routine: record.GetRoutine(), Unlocked: fleetLock == nil,
	}
	key, err := table.Begin(ctx, fleetLock, record, state)
	return &activeRun{table: table, key: key, state: state}, err
}

func (a *activeRun) change(ctx context.Context, change func(*store.ActiveRun)) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.state)
	return a.table.PutActive(ctx, a.key, a.state)
}

func (a *activeRun) claimFor(s *homelabv1.Step) records.GuestClaim {
	return records.GuestClaim{Run: a.state.Run, Guest: s.GetGuest(), Host: s.GetHost(), Action: s.GetAction(), Routine: a.state.Routine}
}

// claim replaces the run's claims on the guests of the new ones.
func (a *activeRun) claim(ctx context.Context, claims ...records.GuestClaim) error {
	return a.change(ctx, func(state *store.ActiveRun) {
		kept := xslices.Without(state.Claims, func(old records.GuestClaim) bool {
			return slices.ContainsFunc(claims, func(c records.GuestClaim) bool { return c.Guest == old.Guest })
		})
		state.Claims = slices.Concat(kept, claims)
	})
}

func (a *activeRun) release(ctx context.Context, guest string) error {
	return a.change(ctx, func(state *store.ActiveRun) {
		state.Claims = xslices.Without(state.Claims, func(c records.GuestClaim) bool { return c.Guest == guest })
	})
}

// findYielding returns the claims of other runs whose steps must end before those of this run begin on the same guests.
func (a *activeRun) findYielding(ctx context.Context, own ...records.GuestClaim) ([]records.GuestClaim, error) {
	all, err := a.table.Claims(ctx)
	return xslices.Filter(all, func(other records.GuestClaim) bool {
		return other.IsLong() && slices.ContainsFunc(own, func(c records.GuestClaim) bool { return c.Guest == other.Guest && other.GivesWayTo(c) })
	}), err
}
