package authority

import (
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/homeiac/homelab/internal/errdefs"
)

// Limits of those who come without a certificate: calls at once, and one more after
// each interval.
const (
	sourceBurst = 10
	sourceEvery = 2 * time.Second
	allBurst    = 100
	allEvery    = 100 * time.Millisecond
	// maxSources bounds what is kept of those who came.
	maxSources = 1000
)

// Refusal is one call by somebody who got nothing.
type Refusal struct {
	Source string // IP address
	Call   string // Enrol or Renew
	Who    string // what they claim to be; may be empty
	Reason string // without anything secret
}

// limiter bounds calls, of one source and of all.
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
	now, of := l.now(), l.by[source]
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
	// One source that asks too often takes nothing from the others.
	if !of.AllowN(now, 1) || !l.all.AllowN(now, 1) {
		return errdefs.Errorf(errdefs.ErrBusy, "too many attempts; try again in %s", sourceEvery*sourceBurst)
	}
	return nil
}
