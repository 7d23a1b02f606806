package engine

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// stepTimes estimates how long a step takes, from the last run that had steps of its kind. The estimates are only
// shown to people.
type stepTimes struct {
	earlier map[string]time.Duration // by kind

	mu  sync.Mutex
	now map[string][]time.Duration
}

// kindsOf returns the kinds of a step, the most specific first: hosts differ more than guests do. A step without a
// guest has no kind, because the time of an image depends on its size.
func kindsOf(s *homelabv1.Step) []string {
	if s.GetGuest() == "" {
		return nil
	}
	verb := action.Verb(s.GetAction())
	return []string{verb + "/" + s.GetHost(), verb}
}

// expectedDuration returns nil if no earlier run had a step of the same kind.
func (t *stepTimes) expectedDuration(s *homelabv1.Step) *durationpb.Duration {
	for _, kind := range kindsOf(s) {
		if d, ok := t.earlier[kind]; ok {
			return durationpb.New(d)
		}
	}
	return nil
}

// add counts a step that succeeded.
func (t *stepTimes) add(s *homelabv1.Step, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.now == nil {
		t.now = make(map[string][]time.Duration)
	}
	for _, kind := range kindsOf(s) {
		t.now[kind] = append(t.now[kind], took)
	}
}

// medians returns the median times of this run, by kind.
func (t *stepTimes) medians() map[string]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	medians := make(map[string]time.Duration, len(t.now))
	for kind, all := range t.now {
		slices.Sort(all)
		medians[kind] = all[len(all)/2]
	}
	return medians
}

// withStepTimes loads the times of earlier runs, calls steps, and stores the times of this run.
func (r *run) withStepTimes(steps func()) {
	var err error
	if r.times.earlier, err = r.fleet.Store.StepTimes.All(r.life); err != nil {
		r.fleet.Log.Warn("times of earlier steps not read", "error", err)
	}
	steps()
	if medians := r.times.medians(); len(medians) > 0 && r.life.Err() == nil {
		if err := r.fleet.Store.StepTimes.Add(r.life, medians); err != nil {
			r.fleet.Log.Warn("times of the steps not stored", "error", err)
		}
	}
}
