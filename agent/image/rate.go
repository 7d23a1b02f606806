package image

import (
	"context"

	"golang.org/x/time/rate"
)

// burst is the burst size of the rate limiters, in bytes.
const burst = 256 << 10

func newLimiter() *rate.Limiter { return rate.NewLimiter(rate.Inf, burst) }

// SetRate limits this host's total sending rate, and its total receiving rate, in bytes per second.
// 0 means no limit. The limit also applies to running transfers.
func (s *Store) SetRate(bytes int64) {
	limit := rate.Inf
	if bytes > 0 {
		limit = rate.Limit(bytes)
	}
	for _, l := range []*rate.Limiter{s.sending, s.receiving} {
		if l.Limit() != limit {
			l.SetLimit(limit)
		}
	}
}

// waitForLimiter blocks until the limiter allows n bytes.
func waitForLimiter(ctx context.Context, l *rate.Limiter, n int) error {
	for n > 0 && l.Limit() != rate.Inf {
		k := min(n, burst)
		if err := l.WaitN(ctx, k); err != nil {
			return err
		}
		n -= k
	}
	return nil
}
