// Package wait waits until a condition holds, and says how long a run waits for an answer.
package wait

import (
	"context"
	"math"
	"time"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	// UnreachableTimeout is how long a run waits for a host, a guest, Kubernetes or etcd that does not answer. Until then, a
	// request that times out is neither yes nor no. Observations have shorter timeouts.
	UnreachableTimeout = 2 * time.Minute
	// Forever is the timeout of a wait that only its context can cancel.
	Forever time.Duration = math.MaxInt64
)

// Until calls condition at once, and again after each interval, until it returns true. Until returns false if the timeout expires
// or ctx ends first. It does not interrupt a call.
func Until(ctx context.Context, interval, timeout time.Duration, condition func() bool) bool {
	return Poll{Interval: func() time.Duration { return interval }, Timeout: timeout}.Until(ctx, condition)
}

// Poll describes a wait whose interval varies.
type Poll struct {
	// Interval returns the next pause.
	Interval func() time.Duration
	Timeout  time.Duration
	// Wake ends a pause early. It may be nil.
	Wake <-chan struct{}
}

// Until is the function Until with the intervals of p.
func (p Poll) Until(ctx context.Context, condition func() bool) bool {
	after := time.After
	if p.Timeout == Forever {
		after = sleep.AfterIdle
	}

	began := time.Now()
	for !condition() {
		left := p.Timeout - time.Since(began)
		if left <= 0 {
			return false
		}

		select {
		case <-ctx.Done():
		case <-p.Wake:
		case <-after(min(p.Interval(), left)):
		}
		if ctx.Err() != nil {
			return false
		}
	}
	return true
}
