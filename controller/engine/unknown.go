package engine

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
)

// Unknown is neither yes nor no. A run retries for Timing.ResponseTimeout: before it plans, before and after each attempt at a
// step, and for its summary.

// stoppedError says why a run has stopped while a step waited for an answer. The step has not failed.
type stoppedError string

func (e stoppedError) Error() string { return string(e) }

// poller lets a step wait, for as long as its run may go on.
type poller struct {
	timing      *Timing
	lockLost    <-chan struct{}
	stopped     <-chan struct{}
	pauseReason func() string
	progress    *progress
	// timedOut is true once something has stayed unreachable for the whole of Timing.ResponseTimeout.
	timedOut atomic.Bool
}

// awaitAnswer repeats ask while its result is unknown, for Timing.ResponseTimeout.
func (p *poller) awaitAnswer(s *homelabv1.Step, ask func() error) (err error) {
	reported := ""
	answered, stopped := p.waitUntil(p.timing.ResponseTimeout, func() bool {
		err = ask()
		if errdefs.IsUnknown(err) {
			p.reportWait(s, &reported, err)
		}
		return !errdefs.IsUnknown(err)
	})

	if !answered && stopped == nil {
		return p.giveUp(err)
	}
	return cmp.Or(stopped, err)
}

// reportWait tells the user why a step waits, unless that is what was last reported.
func (p *poller) reportWait(s *homelabv1.Step, last *string, cause error) {
	why := human.FirstLine(remediation.TextOf(cause).WithoutFixes())
	if why == *last {
		return
	}
	*last = why
	p.progress.reportStepEvent(s, &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: action.Of(s.GetAction()).Phase, Text: "waiting: " + why, Limit: durationpb.New(p.timing.ResponseTimeout),
	})
}

// giveUp returns the error for a result that has stayed unknown.
func (p *poller) giveUp(cause error) error {
	p.timedOut.Store(true)
	return errdefs.Unknownf("timed out after %s: %v", human.Span(p.timing.ResponseTimeout), cause)
}

// waitUntil is wait.Until for a step. It returns an error if the run stops first.
func (p *poller) waitUntil(timeout time.Duration, holds func() bool) (held bool, stopped error) {
	poll := wait.Poll{Interval: func() time.Duration { return p.timing.Poll }, Timeout: timeout, Wake: p.stopped}
	waited := false
	poll.Until(context.Background(), func() bool {
		if waited {
			stopped = p.checkRunning()
		}
		waited = true
		held = stopped == nil && holds()
		return held || stopped != nil
	})
	return held, stopped
}

// checkRunning returns an error if the run has stopped.
func (p *poller) checkRunning() error {
	select {
	case <-p.lockLost:
		return store.ErrLockLost
	case <-p.stopped:
		return stoppedError(dispatch.ErrCancelled.Error())
	default:
	}
	if why := p.pauseReason(); why != "" {
		return stoppedError(why)
	}
	return nil
}
