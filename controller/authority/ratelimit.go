package authority

import (
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/homeiac/homelab/internal/errdefs"
)

// Rate limits for callers without a certificate, by source address and in total: a burst, and then one call in each
// interval.
const (
	sourceBurst = 10
	sourceEvery = 2 * time.Second
	allBurst    = 100
	allEvery    = 100 * time.Millisecond
	// maxSources bounds the number of tracked source addresses.
	maxSources = 1000
)

// Refusal describes a refused call of the enrolment service.
type Refusal struct {
	Source string // IP address
	Call   string // Enrol or Renew
	Who    string // the identity that the caller claims; may be empty
	Reason string // contains no secret
}

// limiter limits the rate of calls, by source and in total.
type limiter struct {
	now func() time.Time

	mu    sync.Mutex
	all   *rate.Limiter
	by    map[string]*rate.Limiter
	swept time.Time // when idle sources were last removed; a flood must not cause that at every call
}

func newLimiter(now func() time.Time) *limiter {
	return &limiter{now: now, all: rate.NewLimiter(rate.Every(allEvery), allBurst), by: make(map[string]*rate.Limiter)}
}

// admit refuses a call if its source, or all sources together, call too often.
func (l *limiter) admit(source string) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := l.now()
	of := l.by[source]
	if of == nil {
		of = rate.NewLimiter(rate.Every(sourceEvery), sourceBurst)
		if len(l.by) >= maxSources && now.Sub(l.swept) >= sourceEvery {
			l.swept = now
			maps.DeleteFunc(l.by, func(_ string, r *rate.Limiter) bool { return r.TokensAt(now) >= sourceBurst })
		}
		if len(l.by) < maxSources {
			l.by[source] = of
		}
	}

	// Check the source first, so that a flood from one source does not use up the total.
	if !of.AllowN(now, 1) || !l.all.AllowN(now, 1) {
		return errdefs.Errorf(errdefs.ErrBusy, "too many attempts; try again in %s", sourceEvery*sourceBurst)
	}
	return nil
}
