package watch

import (
	"context"
	"time"

	"github.com/homeiac/homelab/controller/store"
)

// activity is the latest run in progress at any controller, and the guests that runs work on. It is zero if there is
// none.
type activity struct {
	run    int64
	guests map[string]bool
}

// activitySince returns what runs have done since a time. A run that ended during an observation still explains what was
// seen, and the guests of a goal's phase stay busy until the next phase has ended.
func (w *Watcher) activitySince(ctx context.Context, since time.Time) (activity, error) {
	_, held, err := w.fleet.Store.RunLock.Holder(ctx)
	if err != nil {
		return activity{}, err
	}

	latest, err := w.fleet.Store.Runs.Latest(ctx, 2)
	a := activity{guests: map[string]bool{}}
	for i, r := range latest {
		works := held && i == 0 && (r.GetState() == store.StateRunning || r.GetNextRun() != 0)
		ended := r.GetEnded().AsTime()
		justEnded := ended.After(since) && !ended.After(w.fleet.Now())
		earlierPart := a.run != 0 && r.GetNextRun() == a.run
		if works || justEnded || earlierPart {
			a.run = max(a.run, r.GetRun())
			for _, g := range r.GetGuests() {
				a.guests[g] = true
			}
		}
	}
	return a, err
}

// CurrentRun returns the run in progress at any controller, or 0.
func (w *Watcher) CurrentRun(ctx context.Context) (int64, error) {
	a, err := w.activitySince(ctx, w.fleet.Now())
	return a.run, err
}
