package watch

import (
	"cmp"
	"context"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// recentRuns is how many runs may have begun or ended during one observation.
const recentRuns = 5

// activity is what the runs at all controllers work on. It omits routine runs.
type activity struct {
	run         int64 // the latest run under the fleet's lock, or 0
	unlockedRun int64 // the latest run without that lock, or 0
	guests      map[string]bool
	lastEnd     time.Time // of the run that has ended last
}

// activitySince returns what runs have done since a time. A run that ended during an observation still explains what was
// seen, and the guests of a goal's phase stay busy until the next phase has ended.
func (w *Watcher) activitySince(ctx context.Context, since time.Time) (activity, error) {
	_, held, err := w.fleet.Store.RunLock.Holder(ctx)
	if err != nil {
		return activity{}, err
	}

	active, err := w.fleet.Store.Runs.Active(ctx)
	if err != nil {
		return activity{}, err
	}

	a := activity{guests: map[string]bool{}}
	isActive := map[int64]bool{}
	isUnlocked := map[int64]bool{}
	for _, r := range active {
		isActive[r.Run] = true
		isUnlocked[r.Run] = r.Unlocked
		switch {
		case r.Routine:
		case r.Unlocked:
			a.unlockedRun = r.Run
		default:
			a.run = r.Run
		}
	}

	latest, err := w.fleet.Store.Runs.Latest(ctx, recentRuns)
	latest = xslices.Without(latest, func(r *controllerv1.RunRecord) bool { return r.GetRoutine() || isUnlocked[r.GetRun()] })
	for i, r := range latest {
		works := isActive[r.GetRun()] || (held && i == 0 && r.GetNextRun() != 0)
		ended := r.GetEnded().AsTime()
		if ended.After(a.lastEnd) {
			a.lastEnd = ended
		}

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
	return cmp.Or(a.run, a.unlockedRun), err
}
