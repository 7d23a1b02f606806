package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

// The kinds of entries of a guest's story, and states that are no health.
const (
	kindSeen    = "seen"
	KindPlanned = "planned"
	KindDone    = "done"
	KindFailed  = "failed"
	KindSkipped = "skipped"
	KindRefused = "refused"
	kindParked  = "parked"

	stateParked  = "parked"
	StateResumed = "resumed"
)

// historyEvery is how old a stored history may be in which nothing but the time of
// the last look has changed.
const historyEvery = time.Minute

// Tracker holds since when each guest is seen as it is. It is in memory, and
// written down only now and then: a controller that was away for long must begin
// again anyway.
type Tracker struct {
	mu     sync.Mutex
	now    map[string]plan.History
	stored map[string]kept
	told   map[string]told
	ill    bool // some guest was unhealthy at the last look
}

// kept is a history as it lies in the store.
type kept struct {
	history plan.History
	at      time.Time
}

// told is what a guest's story says of it last.
type told struct {
	state  string
	parked bool
}

func newTracker() *Tracker {
	return &Tracker{now: make(map[string]plan.History), stored: make(map[string]kept), told: make(map[string]told)}
}

// Restore sets what an earlier life of the controller saw.
func (t *Tracker) Restore(histories map[string]plan.History) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.now = maps.Clone(histories)
	for name, h := range histories {
		t.stored[name] = kept{history: h}
	}
}

func (t *Tracker) histories() map[string]plan.History {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.now)
}

// AnyUnhealthy says whether some guest was unhealthy at the last look.
func (t *Tracker) AnyUnhealthy() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ill
}

// MarkResumed notes that a guest was taken out of its park: it may be told again.
func (t *Tracker) MarkResumed(guest string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if last, known := t.told[guest]; known {
		last.parked = false
		t.told[guest] = last
	}
}

// Forget drops a guest's history: another VM begins again.
func (t *Tracker) Forget(guest string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.now, guest)
}

// carryOn tracks what was seen, one look after the other: none may overwrite what
// another has seen meanwhile. It returns the histories now, and those to store.
func (t *Tracker) carryOn(track func(map[string]plan.History) map[string]plan.History, guests []string, now time.Time) (all, store map[string]plan.History) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := track(maps.Clone(t.now))
	store = make(map[string]plan.History)
	names := make(map[string]bool, len(guests))
	for _, name := range guests {
		names[name] = true
	}
	for name := range t.stored { // what the Spec dropped goes too
		names[name] = true
	}
	for name := range names {
		h := next[name]
		if len(h) == 0 {
			delete(t.now, name)
		} else {
			t.now[name] = h
		}
		old, known := t.stored[name]
		if known && len(h) > 0 && sameButLast(old.history, h) && now.Sub(old.at) < historyEvery || !known && len(h) == 0 {
			continue
		}
		if store[name] = h; len(h) == 0 {
			delete(t.stored, name)
		} else {
			t.stored[name] = kept{history: h, at: now}
		}
	}
	return maps.Clone(t.now), store
}

// sameButLast says whether two histories differ in nothing but when they were
// looked at last.
func sameButLast(a, b plan.History) bool {
	return slices.EqualFunc(a, b, func(x, y plan.Sighting) bool {
		return x.Signal == y.Signal && x.Since.Equal(y.Since) && x.Text == y.Text && x.UUID == y.UUID
	})
}

// TrackGuests carries the histories on with what was seen. With keep they are
// remembered, and so is what follows from them; without, they are only in w:
// somebody asks about a Spec that is not applied.
func (f *Fleet) TrackGuests(ctx context.Context, sp *spec.Spec, w *State, keep bool) {
	track := func(have map[string]plan.History) map[string]plan.History {
		w.histories = have
		return plan.Track(f.Want(sp, *w), Seen(sp, *w), f.Now())
	}
	if !keep {
		w.histories = track(f.Tracker.histories())
		return
	}
	if ctx.Err() != nil {
		return // what was not seen was not looked for
	}
	all, changed := f.Tracker.carryOn(track, sp.GuestNames(), f.Now())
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
	states := plan.Survey(f.Want(sp, *w), Seen(sp, *w), f.Now())
	f.Tracker.mu.Lock()
	f.Tracker.ill = slices.ContainsFunc(states, func(g plan.GuestState) bool { return g.Health == plan.Unwell })
	f.Tracker.mu.Unlock()
	for _, g := range states {
		if f.Busy(g.Name) {
			continue // what a run does to a guest is told by its steps
		}
		var well func(*records.Guest) error
		if g.Health == plan.Healthy {
			well = f.seenWell(w, g.Name)
		}
		writes.Go(func() {
			if well != nil {
				if _, err := f.Store.Guests.Change(ctx, nil, g.Name, well); err != nil && !errors.Is(err, errNothingNew) {
					f.Log.Warn("guest's health not stored", "guest", g.Name, "error", err)
				}
			}
			if err := f.tellState(ctx, g); err != nil {
				f.Log.Warn("story not stored", "guest", g.Name, "error", err)
			}
		})
	}
}

// Busy says whether a run of this controller works on a guest.
func (f *Fleet) Busy(guest string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.atWork[guest]
}

// SetBusy notes the guests that a run works on.
func (f *Fleet) SetBusy(guests map[string]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.atWork = guests
}

var errNothingNew = errors.New("nothing new")

// seenWell remembers that a guest was seen well: what was tried until then is over. It returns the change
// that is to be written, or nil.
func (f *Fleet) seenWell(w *State, name string) (well func(*records.Guest) error) {
	rec, ok := w.Guests[name]
	if !ok || !rec.ReadyAt.IsZero() && len(rec.Attempts) == 0 && !rec.Resting && !rec.Recreating {
		return nil
	}
	well = func(g *records.Guest) error {
		if g.UUID != rec.UUID || g.Generation != rec.Generation {
			return errNothingNew // not remembered yet, or another one by now
		}
		g.Attempts, g.Resting, g.Recreating = nil, false, false
		if g.ReadyAt.IsZero() {
			g.ReadyAt = f.Now()
		}
		return nil
	}
	if err := well(&rec); err != nil {
		return nil
	}
	w.Guests[name] = rec
	return well
}

// stateOf is how a guest does, in few words and in a sentence.
func stateOf(g plan.GuestState) (state, text string) {
	state = string(g.Health)
	if g.Signal != "" {
		state += "/" + string(g.Signal)
	}
	text = string(g.Health)
	if g.Signal != "" && g.Health == plan.Unwell {
		text += fmt.Sprintf(" (%s)", g.Signal)
	}
	if g.Reason != "" {
		text += ": " + g.Reason
	}
	return state, text
}

// tellState writes into a guest's story that it does otherwise than before, and
// once that it is parked.
func (f *Fleet) tellState(ctx context.Context, g plan.GuestState) error {
	state, text := stateOf(g)
	f.Tracker.mu.Lock()
	last, known := f.Tracker.told[g.Name]
	f.Tracker.mu.Unlock()
	now := told{state: state, parked: g.Parked != ""}
	if known && last == now {
		return nil
	}
	// A run of another controller may be at work on it, and tells it.
	if holder, held, err := f.Store.RunLock.Holder(ctx); err != nil || held && holder.Controller != f.controller {
		return err
	}
	if !known {
		story, err := f.Store.Stories.Latest(ctx, g.Name, 0)
		if err != nil {
			return err
		}
		last = toldBy(story)
	}
	if last.state != now.state && (last.state != "" || g.VM != nil) {
		if err := f.Store.Stories.Append(ctx, g.Name, store.StoryEntry{At: f.Now(), Kind: kindSeen, Text: text, State: state}); err != nil {
			return err
		}
	}
	if now.parked && !last.parked {
		f.Log.Warn("guest parked", "guest", g.Name, "reason", g.Parked)
		if err := f.Store.Stories.Append(ctx, g.Name, store.StoryEntry{At: f.Now(), Kind: kindParked, Text: strings.TrimPrefix(g.Parked, "parked: "), State: stateParked}); err != nil {
			return err
		}
	}
	f.Tracker.mu.Lock()
	defer f.Tracker.mu.Unlock()
	f.Tracker.told[g.Name] = now
	return nil
}

// toldBy is what a story says last of its guest.
func toldBy(story []store.StoryEntry) told {
	var t told
	for _, e := range story {
		switch {
		case e.State == stateParked:
			t.parked = true
		case e.State == StateResumed:
			t.parked = false
		case e.Kind == kindSeen:
			t.state = e.State
			t.parked = t.parked && !strings.HasPrefix(e.State, string(plan.Healthy))
		}
	}
	return t
}
