package engine

import (
	"testing"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestPruningGivesWayToAnyOtherRun(t *testing.T) {
	t.Parallel()
	e, _ := newLockedEngine(t)
	begin := func(isRoutine bool) *activeRun {
		number, err := e.fleet.Store.Runs.Reserve(t.Context())
		expect.NoError(t, "Reserve", err)
		record := &controllerv1.RunRecord{Run: number, State: store.StateRunning, Routine: isRoutine}
		active, err := beginActiveRun(t.Context(), e.fleet.Store.Runs, nil, record, isRoutine)
		expect.NoError(t, "beginActiveRun", err)
		t.Cleanup(active.key.Unlock)
		return active
	}

	older := begin(false)
	pruning := begin(true)
	r := &run{fleet: e.fleet, number: pruning.state.Run, active: pruning}
	givesWay := func() bool {
		return r.checkMayGoOn(t.Context(), pruning.claimFor(&homelabv1.Step{Action: homelabv1.Action_ACTION_PRUNE_ARCHIVES})) != nil
	}
	expect.Equal(t, "gives way to an older run without claims", givesWay(), true)

	older.key.Unlock()
	expect.Equal(t, "gives way when it is alone", givesWay(), false)

	begin(false).key.Unlock()
	expect.Equal(t, "gives way after a short run", givesWay(), true)
}
