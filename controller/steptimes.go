package controller

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// stepTimes says how long the steps of a run are expected to take: as long as steps of their kind took in
// the last run that had some. That is for people. Nothing is decided by it.
type stepTimes struct {
	earlier map[string]time.Duration // by kind

	mu  sync.Mutex
	now map[string][]time.Duration
}

// kindsOf returns the kinds of a step, the narrowest first. Hosts differ more than guests do. A step
// without a guest has none: the time of an image depends on its size.
func kindsOf(s *homelabv1.Step) []string {
	if s.GetGuest() == "" {
		return nil
	}
	verb := action.Verb(s.GetAction())
	return []string{verb + "/" + s.GetHost(), verb}
}

// expected is nil for a step of a kind that no earlier run had.
func (t *stepTimes) expected(s *homelabv1.Step) *durationpb.Duration {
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

// medians are the times of this run, by kind.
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

// timed calls steps with the times of earlier runs at hand, and stores those of this run.
func (r *run) timed(steps func()) {
	var err error
	if r.times.earlier, err = r.c.Store.StepTimes.All(r.c.life); err != nil {
		r.c.Log.Warn("times of earlier steps not read", "error", err)
	}
	steps()
	if medians := r.times.medians(); len(medians) > 0 && r.c.life.Err() == nil {
		if err := r.c.Store.StepTimes.Add(r.c.life, medians); err != nil {
			r.c.Log.Warn("times of the steps not stored", "error", err)
		}
	}
}
