// Package sleep provides a sleep that a context can cancel. Retry policy is left to the callers.
package sleep

import (
	"context"
	"time"
)

// For sleeps for d. It returns false when ctx ends first.
func For(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// AfterIdle is time.After for the pause between two rounds of an idle loop, which is a loop that mostly finds nothing to do.
// Such a loop must tolerate a longer pause while nothing changes, because test/years replaces this function to let years pass.
var AfterIdle = time.After

// Idle is For with the pause of an idle loop.
func Idle(ctx context.Context, d time.Duration) bool {
	select {
	case <-AfterIdle(d):
		return true
	case <-ctx.Done():
		return false
	}
}
