package step

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// progressInterval is the maximum interval between the progress events of a wait.
const progressInterval = 5 * time.Second

// The polling interval of a wait grows from FirstPoll to LastPoll, because most waits end soon.
// ShortPoll is the maximum for cheap checks whose result a user is waiting for.
const (
	FirstPoll = 100 * time.Millisecond
	ShortPoll = 500 * time.Millisecond
	LastPoll  = 2 * time.Second
)

// Condition describes a condition to wait for.
type Condition struct {
	// Phase names the wait in progress events ("booting"). Timeout is its maximum duration.
	Phase   string
	Timeout time.Duration
	// Before is how long the phase has already lasted. Events show Before plus Timeout as the limit.
	Before time.Duration
	// Check reports whether the condition holds, or describes what is missing. An error ends the
	// wait.
	Check func(context.Context) (done bool, text string, err error)
	// OnTimeout builds the timeout error from the last text that Check returned.
	OnTimeout func(text string) error
	// Wake, if set, triggers the next check at once.
	Wake <-chan struct{}
	// Pause is the maximum interval between checks. The default is 2 s.
	Pause time.Duration
	// Soon, if set, reports whether the condition is about to hold. The interval then drops to
	// FirstPoll.
	Soon func() bool
}

// Wait polls until the condition holds. It reports what is missing whenever that changes, and at
// least every 5 seconds.
func (e Emit) Wait(ctx context.Context, w Condition) error {
	began := time.Now()
	ctx, cancel := context.WithDeadline(ctx, began.Add(w.Timeout))
	defer cancel()

	var pause time.Duration
	var said string
	var saidAt time.Time
	var result error
	poll := wait.Poll{Interval: func() time.Duration { return pause }, Timeout: wait.Forever, Wake: w.Wake}
	ended := poll.Until(ctx, func() bool {
		done, text, err := w.Check(ctx)
		over := ctx.Err() != nil || time.Since(began) >= w.Timeout // a connection may notice the deadline before ctx does
		if done || (err != nil && !over) {
			result = err
			return true
		}

		pause = w.nextPause(pause)
		if isNews := text != said || time.Since(saidAt)+pause > progressInterval; isNews && !over {
			e(&homelabv1.Event{
				Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: w.Phase, Text: text, Limit: durationpb.New(w.Before + w.Timeout),
			})
			said = text
			saidAt = time.Now()
		}
		return false
	})

	if !ended {
		return w.timeoutOrCancelError(ctx, began, said)
	}
	return result
}

func (w Condition) nextPause(last time.Duration) time.Duration {
	if last == 0 || (w.Soon != nil && w.Soon()) {
		return FirstPoll
	}
	return min(last*3/2, cmp.Or(w.Pause, LastPoll))
}

// timeoutOrCancelError returns the error for a wait that timed out or was canceled.
func (w Condition) timeoutOrCancelError(ctx context.Context, began time.Time, said string) error {
	if time.Since(began) < w.Timeout {
		return ctx.Err()
	}
	return Timeoutf("%v", w.OnTimeout(said))
}

// Timeoutf returns a TimeoutError that keeps the fixes among its arguments.
func Timeoutf(format string, args ...any) error {
	text := remediation.Textf(format, args...)
	return remediation.WithFixes(TimeoutError(text.Words), text.Fixes)
}

// TimeoutError is the error of a wait that timed out. It wraps context.DeadlineExceeded and
// deliberately has no other kind: the controller retries ErrUnavailable, and a retry would take
// just as long.
type TimeoutError string

func (e TimeoutError) Error() string { return string(e) }
func (e TimeoutError) Unwrap() error { return context.DeadlineExceeded }
