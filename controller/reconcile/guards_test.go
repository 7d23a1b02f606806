package reconcile

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

func TestTaskStartsOnlyIfNothingIsInItsWay(t *testing.T) {
	t.Parallel()
	r, lock := newLockedReconciler(t, "admin@laptop", true)
	var idle, resting task
	resting.after.Store(time.Now().Add(time.Hour).UnixNano())
	var calm, paused, recovered fleet.State
	paused.Paused = "by a test"
	recovered.Specs.Own = &specs.Spec{}
	recovered.Specs.Own.Recovered = true

	expect.Equal(t, "while a run has the lock", r.mayStart(t.Context(), &idle, calm), false)
	lock.Unlock()
	expect.Equal(t, "with a free lock", r.mayStart(t.Context(), &idle, calm), true)
	expect.Equal(t, "during a pause", r.mayStart(t.Context(), &idle, paused), false)
	expect.Equal(t, "after a recovery", r.mayStart(t.Context(), &idle, recovered), false)
	expect.Equal(t, "after a failure", r.mayStart(t.Context(), &resting, calm), false)
}

// This Reconciler has no planner, so any work would crash.
func TestNothingIsPlannedWithoutCauseOrDuringAPause(t *testing.T) {
	t.Parallel()
	r, lock := newLockedReconciler(t, "admin@laptop", true)
	lock.Unlock()
	mustStartNothing := func(w fleet.State) {
		r.returnGuests(t.Context(), nil, w)
		r.PruneArchives(t.Context(), nil, w)
		expect.Equal(t, "the pruning runs", r.tasksOf(w.SpecID()).pruning.running.Load(), false)
		r.Wait()
	}
	mustStartNothing(fleet.State{})

	expect.NoError(t, "store a listing", r.fleet.Store.Volumes.PutArchives(t.Context(), "pve1/nas", records.ArchiveList{Listed: time.Now()}))
	stored, err := r.fleet.ReadRecords(t.Context(), nil)
	expect.NoError(t, "read the records", err)
	stored.Guests = map[string]records.Guest{"web": {Outage: records.Outage{Owner: "ended"}}}
	stored.Paused = "by a test"
	mustStartNothing(fleet.State{Stored: stored})
}

func TestPruningIsDueOnceAfterEachListing(t *testing.T) {
	listed := time.Unix(100, 0)
	var pruning pruningTask
	expect.Equal(t, "before any listing", pruning.isDue(time.Time{}, nil), false)
	expect.Equal(t, "after a listing", pruning.isDue(listed, nil), true)
	expect.Equal(t, "during a restore", pruning.isDue(listed, []records.GuestClaim{{Action: homelabv1.Action_ACTION_RESTORE_VM}}), false)

	pruning.settled.Store(&pruningResult{listed: listed})
	expect.Equal(t, "after its pruning", pruning.isDue(listed, nil), false)
	expect.Equal(t, "after the next listing", pruning.isDue(listed.Add(time.Hour), nil), true)
}

func TestDrainIsNotEndedIf(t *testing.T) {
	now := time.Unix(100, 0)
	rebootDueBy := func(due time.Time) map[records.Machine]records.Maintenance {
		return map[records.Machine]records.Maintenance{records.HostMachine("pve1"): {State: records.Rebooting, DueBy: due}}
	}
	for name, happen := range map[string]func(*fleet.State){
		"a person has drained the host": func(w *fleet.State) { w.Drained["pve1"] = records.Drain{} },
		"its request is open":           func(w *fleet.State) { w.Specs.All[0].Goals = []*goal.Goal{{ID: "reboot"}} },
		"the host is unreachable":       func(w *fleet.State) { clear(w.Hosts) },
		"the Spec lacks the host":       func(w *fleet.State) { clear(w.LastSpec.Hosts) },
		"the host is about to reboot":   func(w *fleet.State) { w.Maintenance = rebootDueBy(now.Add(time.Second)) },
		"a guest does not start": func(w *fleet.State) {
			w.Guests = map[string]records.Guest{"web": {Attempts: make([]records.Attempt, assess.MaxAttempts)}}
		},
	} {
		var w fleet.State
		w.Specs.Set = &specs.Set{All: []*specs.Spec{{}}}
		w.LastSpec = &spec.Spec{Hosts: map[string]*spec.Host{"pve1": {}}}
		w.Drained = map[string]records.Drain{"pve1": {Owner: "reboot", BootID: "first", Guests: []string{"web"}}}
		w.Hosts = map[string]fleet.HostState{"pve1": {State: homelabv1.HostState_HOST_STATE_ONLINE, Observation: &homelabv1.Observation{BootId: "first"}}}
		w.Maintenance = rebootDueBy(now.Add(-time.Second))
		expect.Equal(t, "the drain for a reboot that has not come", findAbandonedDrain(w, now), "pve1")

		happen(&w)
		expect.Equal(t, "the drain if "+name, findAbandonedDrain(w, now), "")
	}
}
