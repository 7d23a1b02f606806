package fleet

import (
	"context"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

// loss is a volume or a VM that is gone. The zero value stands for the records of a controller that was recovered.
type loss struct{ guest, volume string }

// lossTracker remembers when something was last lost. A list of backups from before that time may lack the newest archive, or
// name one that was pruned.
type lossTracker struct {
	mu     sync.Mutex
	known  map[store.SpecID]map[loss]bool
	latest time.Time
}

// update records the present losses of a Spec.
func (t *lossTracker) update(stored Stored, st *assess.State) {
	present := map[loss]bool{}
	if stored.IsRecovered() {
		present[loss{}] = true
	}
	for _, g := range st.Guests {
		for _, v := range st.Losses(g) {
			present[loss{g.Name, v.GetName()}] = true
		}
		if st.MayNeedArchive(g) {
			present[loss{guest: g.Name}] = true
		}
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for one := range present {
		if !t.known[stored.SpecID()][one] {
			t.latest = st.Now
		}
	}
	t.known[stored.SpecID()] = present
}

// latestLoss returns when the latest loss was noticed. It returns the zero time while nothing is lost.
func (t *lossTracker) latestLoss() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, present := range t.known {
		if len(present) > 0 {
			return t.latest
		}
	}
	return time.Time{}
}

// HasLosses reports whether a volume or a VM was lost at the last observation, or the controller was just recovered.
func (f *Fleet) HasLosses() bool { return !f.losses.latestLoss().IsZero() }

// findUnaccounted returns the guests of a Spec that may have existed before the controller was recovered, and that have had no
// record since. A guest that is added to a Spec after its first apply is new. sp may be nil.
func (f *Fleet) findUnaccounted(ctx context.Context, own *specs.Spec, sp *spec.Spec) (map[string]bool, error) {
	unaccounted := map[string]bool{}
	if !f.Recovered || sp == nil || sp.Name == spec.SelftestName {
		return unaccounted, nil
	}

	generations, err := f.Store.Guests.Generations(ctx)
	for name, g := range sp.Guests {
		_, recorded := generations[name]
		_, renamed := generations[g.Was]
		isNew := own.Written != nil && own.Written.Guests[name] == nil && !own.Recovered
		unaccounted[name] = !recorded && !renamed && !isNew
	}
	return unaccounted, err
}
