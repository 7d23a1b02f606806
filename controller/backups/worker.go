package backups

import (
	"context"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// worker serialises the work on one destination, and retries it after a failure.
type worker struct{ wakeup, busy chan struct{} }

func newWorker() *worker {
	return &worker{wakeup: make(chan struct{}, 1), busy: make(chan struct{}, 1)}
}

func (w *worker) wake() {
	select {
	case w.wakeup <- struct{}{}:
	default: // a signal is pending already
	}
}

// runExclusively calls work once no other work is in progress.
func (w *worker) runExclusively(ctx context.Context, work func() error) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case w.busy <- struct{}{}:
		defer func() { <-w.busy }()
		return work()
	}
}

// run calls work after each wake, after a failure, and every idleCheck, until ctx ends.
func (w *worker) run(ctx context.Context, work func() error) {
	for pause, retry := idleCheck, firstRetry; ; {
		select {
		case <-ctx.Done():
			return
		case <-w.wakeup:
		case <-sleep.AfterIdle(pause):
		}

		if w.runExclusively(ctx, work) == nil {
			pause = idleCheck
			retry = firstRetry
		} else {
			pause = retry
			retry = min(2*retry, idleCheck)
		}
	}
}
