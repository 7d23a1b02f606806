package years

import (
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/years/oracle"
)

// shrinker makes a history shorter and plainer while it breaks the same promise.
type shrinker struct {
	best   history
	broken oracle.Promise
	play   func(history) result
	// last is the result of best, with the CPU time of all attempts.
	last result
}

// shrink returns the smallest history that it finds, and that history's result.
func shrink(h history, failed result, play func(history) result) (history, result) {
	s := &shrinker{best: h, broken: failed.Broken, play: play, last: failed}
	s.best.events = h.events[:failed.Events]
	s.last.CPU = 0

	for size := (len(s.best.events) + 1) / 2; size > 1; size /= 2 {
		s.dropRuns(size)
	}
	s.simplifyStart()
	for before := -1; before != len(s.best.events); {
		before = len(s.best.events)
		s.dropRuns(1)
	}
	return s.best, s.last
}

// try keeps a changed copy of the best history if that still breaks the promise.
func (s *shrinker) try(change func(*history)) bool {
	h := s.best
	h.events = slices.Clone(h.events)
	h.start.features = slices.Clone(h.start.features)
	change(&h)
	if h.String() == s.best.String() {
		return false
	}

	r := s.play(h)
	r.CPU += s.last.CPU
	s.last.CPU = r.CPU
	if r.Broken != s.broken {
		return false
	}

	h.events = h.events[:r.Events]
	s.best = h
	s.last = r
	return true
}

// dropRuns tries to leave out each run of so many events, from the first on, because the last events usually cause the failure.
func (s *shrinker) dropRuns(size int) {
	for from := 0; from < len(s.best.events); {
		if !s.try(func(h *history) { h.events = slices.Delete(h.events, from, min(from+size, len(h.events))) }) {
			from += size
		}
	}
}

func (s *shrinker) simplifyStart() {
	s.try(func(h *history) { h.start.servers = 0 })
	s.try(func(h *history) { h.start.backupTime = min(h.start.backupTime, 10*time.Minute) })
	for _, f := range s.best.start.features {
		s.try(func(h *history) {
			h.start.features = slices.DeleteFunc(h.start.features, func(other feature) bool { return other == f })
		})
	}
}

func TestShrinkerKeepsOnlyWhatBreaksThePromise(t *testing.T) {
	long := drawHistory(1)
	long.start.features = features
	first := long.events[7]
	second := long.events[31]
	fake := func(h history) result {
		i := slices.Index(h.events, first)
		j := slices.Index(h.events, second)
		if i >= 0 && i < j && h.start.has(autoHeal) {
			return result{Broken: oracle.KeepsRunning, Events: j + 1}
		}
		return result{Broken: oracle.Quorum, Events: len(h.events)}
	}

	short, _ := shrink(long, fake(long), fake)
	if !slices.Equal(short.events, []event{first, second}) || !slices.Equal(short.start.features, []feature{autoHeal}) {
		t.Errorf("shrink gave\n%v\nwant only heal, and the events %q and %q", short, first, second)
	}
}
