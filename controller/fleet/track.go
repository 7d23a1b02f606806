package fleet

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

// historyEvery is how often a history is stored while only the time of its last observation changes.
const historyEvery = time.Minute

// Tracker holds the history of each guest in memory. It stores a history only occasionally, because a controller
// that was down for long must start the history again anyway.
type Tracker struct {
	mu        sync.Mutex
	current   map[string]assess.History
	stored    map[string]storedHistory
	reported  map[string]reportedState
	unhealthy map[store.SpecID]bool // whether a guest of the Spec was unhealthy at its last observation
}

// storedHistory is a history as it was last written to the store.
type storedHistory struct {
	history assess.History
	at      time.Time
}

func newTracker() *Tracker {
	return &Tracker{current: make(map[string]assess.History), stored: make(map[string]storedHistory), reported: make(map[string]reportedState), unhealthy: map[store.SpecID]bool{}}
}

// Restore sets the histories from the store.
func (t *Tracker) Restore(histories map[string]assess.History) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current = maps.Clone(histories)
	for name, h := range histories {
		t.stored[name] = storedHistory{history: h}
	}
}

func (t *Tracker) histories() map[string]assess.History {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.current)
}

// AnyUnhealthy reports whether a guest of any Spec was unhealthy at its last observation.
func (f *Fleet) AnyUnhealthy() bool {
	all := f.specs.Last().All
	f.Tracker.mu.Lock()
	defer f.Tracker.mu.Unlock()
	return slices.ContainsFunc(all, func(one *specs.Spec) bool { return f.Tracker.unhealthy[one.ID] })
}

// MarkResumed records that a guest's repair is no longer suspended, so that its event log reports the next suspension.
func (t *Tracker) MarkResumed(guest string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last, known := t.reported[guest]; known {
		last.repairSuspended = false
		t.reported[guest] = last
	}
}

// Forget drops a guest's history, because a new VM starts without one.
func (t *Tracker) Forget(guest string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.current, guest)
}

// updateHistories updates the histories with track. It holds the lock meanwhile, so that concurrent observations do not
// overwrite each other. It returns all histories, and those that must be stored.
func (t *Tracker) updateHistories(track func(map[string]assess.History) map[string]assess.History, guests []string, scope specs.Scope, now time.Time) (all, store map[string]assess.History) {
	t.mu.Lock()
	defer t.mu.Unlock()

	next := track(maps.Clone(t.current))
	store = make(map[string]assess.History)
	names := make(map[string]bool, len(guests))
	for _, name := range guests {
		names[name] = true
	}
	for name := range t.stored { // also remove the guests that the Spec dropped
		if !scope.IsOwnedByOtherSpec(name) {
			names[name] = true
		}
	}

	for name := range names {
		h := next[name]
		if len(h) == 0 {
			delete(t.current, name)
		} else {
			t.current[name] = h
		}

		old, known := t.stored[name]
		upToDate := known && len(h) > 0 && sameSignals(old.history, h) && now.Sub(old.at) < historyEvery
		nothingToStore := !known && len(h) == 0
		if upToDate || nothingToStore {
			continue
		}

		store[name] = h
		if len(h) == 0 {
			delete(t.stored, name)
		} else {
			t.stored[name] = storedHistory{history: h, at: now}
		}
	}
	return maps.Clone(t.current), store
}

// sameSignals reports whether two histories differ only in the time of the last observation.
func sameSignals(a, b assess.History) bool {
	return slices.EqualFunc(a, b, func(x, y assess.Symptom) bool {
		return x.Signal == y.Signal && x.Since.Equal(y.Since) && x.Text == y.Text && x.UUID == y.UUID
	})
}

// TrackGuests adds the observations in w to the guests' histories. With persist, it stores the histories, and updates
// the guests' records and event logs, and the records of unmanaged nodes and of volumes.
// Without persist, it changes only w, which suits a Spec that is not applied.
func (f *Fleet) TrackGuests(ctx context.Context, sp *spec.Spec, w *State, persist bool) {
	track := func(have map[string]assess.History) map[string]assess.History {
		w.histories = have
		st := f.Assess(sp, *w)
		f.losses.update(w.Stored, st)
		w.RestoreDecidesIdentity = st.RestoreDecidesIdentity()
		w.HasClusterToRecord = st.HasClusterToRecord()
		return st.UpdatedHistories()
	}
	if !persist {
		w.histories = track(f.Tracker.histories())
		return
	}
	if ctx.Err() != nil {
		return // a cancelled observation proves nothing
	}

	all, changed := f.Tracker.updateHistories(track, sp.GuestNames(), w.Specs, f.Now())
	w.histories = all
	writes := store.NewWrites()
	defer writes.Wait()
	for name, h := range changed {
		writes.Go(func() {
			if err := f.Store.Histories.Put(ctx, name, h); err != nil {
				f.Log.Warn("history not stored", "guest", name, "error", err)
			}
		})
	}

	st := f.Assess(sp, *w)
	w.UnusableClaims = st.UnusableClaims()
	w.volumes = st.Volumes()
	f.saveVolumes(ctx, w.SpecID(), w.volumes, st.NeedsArchives())
	if !slices.Equal(st.Unmanaged, w.unmanaged) {
		w.unmanaged = st.Unmanaged
		if err := f.Store.Cluster.PutUnmanagedNodes(ctx, w.SpecID(), st.Unmanaged); err != nil {
			f.Log.Warn("unmanaged nodes not stored", "error", err)
		}
	}

	states := st.Guests
	f.Tracker.mu.Lock()
	f.Tracker.unhealthy[w.SpecID()] = slices.ContainsFunc(states, func(g *assess.Guest) bool { return g.Condition.Health == assess.Unhealthy })
	f.Tracker.mu.Unlock()

	for _, g := range states {
		if f.IsBusy(g.Name) {
			continue // the steps of the run write the guest's event log
		}

		var well func(*records.Guest) error
		switch {
		case g.Condition.Health == assess.Healthy:
			well = f.markHealthy(w, g.Name, st.Quorum.RestoreToSettle(g))
		case st.HasStartWorked(g):
			well = forgetStarts(w, g.Name)
		}
		writes.Go(func() {
			if well != nil {
				if _, err := f.Store.Guests.Change(ctx, nil, g.Name, well); err != nil && !errors.Is(err, errNothingNew) {
					f.Log.Warn("guest's health not stored", "guest", g.Name, "error", err)
				}
			}
			if err := f.reportState(ctx, g); err != nil {
				f.Log.Warn("story not stored", "guest", g.Name, "error", err)
			}
		})
	}
}

var errNothingNew = errors.New("nothing new")

// markHealthy clears the repair attempts and pending operations from a healthy guest's record in w. It returns the
// same change for the store, or nil if nothing changed.
func (f *Fleet) markHealthy(w *State, name string, settledRestore time.Time) (well func(*records.Guest) error) {
	mark := func(rec *records.Guest) bool {
		if !settledRestore.IsZero() {
			rec.SettledRestore = settledRestore
		}
		return rec.MarkHealthy(f.Now()) || !settledRestore.IsZero()
	}

	rec, ok := w.Guests[name]
	if !ok || !mark(&rec) {
		return nil
	}
	w.Guests[name] = rec
	return func(stored *records.Guest) error {
		if stored.UUID != rec.UUID || stored.Generation != rec.Generation {
			return errNothingNew // the record is not stored yet, or belongs to another VM by now
		}
		mark(stored)
		return nil
	}
}

// forgetStarts removes the starts from the repair attempts of a guest's record in w. It returns the same change for the store.
func forgetStarts(w *State, name string) func(*records.Guest) error {
	rec := w.Guests[name]
	count := len(rec.Attempts)
	rec.ForgetStarts()
	w.Guests[name] = rec

	return func(stored *records.Guest) error {
		if stored.UUID != rec.UUID || len(stored.Attempts) != count {
			return errNothingNew // a run has changed the record since
		}
		stored.ForgetStarts()
		return nil
	}
}
