package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/sys/wait"
)

var errAbandoned = errors.New("cancelled, because the run was interrupted")

// callTimeout is longer than the agent's own deadline, which ends a step with a better message. It only keeps a
// broken agent from blocking the run.
func callTimeout(req *agentv1.RunRequest) time.Duration {
	return action.StepTimeout(req) + 5*time.Minute
}

// sendWithRetries sends a step until it has a final result. A failure that may be temporary gets a few attempts. An
// unknown result is retried for at least Timing.ResponseTimeout.
func (r *run) sendWithRetries(ctx context.Context, s *homelabv1.Step) (result *agentv1.StepResult, v stepOutcome) {
	var unknownSince time.Time
	attempts := 0
	reported := ""

	// If the run stops between two attempts, the last failure stands.
	_, _ = r.poller.waitUntil(wait.Forever, func() bool {
		var mayRepeat bool
		result, v, mayRepeat = r.attemptStep(ctx, s, attempts > 0)
		attempts++
		if !mayRepeat {
			return true
		}

		if !isUnanswered(s, v.err) {
			again := r.dispatch.ShouldRetry(s, attempts)
			if again {
				r.reportProgress(s, "trying again after: "+remediation.TextOf(v.err).WithoutFixes())
			}
			return !again
		}

		unknownSince = cmp.Or(unknownSince, time.Now())
		if time.Since(unknownSince) >= r.timing.ResponseTimeout {
			v.err = r.poller.giveUp(v.err)
			return true
		}
		r.poller.reportWait(s, &reported, v.err)
		return false
	})
	return result, v
}

// isUnanswered reports whether a step has failed for lack of an answer. kubectl does not tell that from other failures.
func isUnanswered(s *homelabv1.Step, err error) bool {
	return errdefs.IsUnknown(err) || (s.GetThrough() != "" && errors.Is(err, errdefs.ErrUnavailable))
}

func (r *run) reportProgress(s *homelabv1.Step, text string) {
	r.progress.reportStepEvent(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: action.Of(s.GetAction()).Phase, Text: text})
}

// attemptStep sends a step, and reports whether it may be sent again. After a broken call, it observes the
// host to learn what happened. It sends nothing once the run lock is lost: another run may have started, and an
// agent that has not heard of that run yet would accept the step.
func (r *run) attemptStep(ctx context.Context, s *homelabv1.Step, repeats bool) (result *agentv1.StepResult, v stepOutcome, mayRepeat bool) {
	ctx, abandon := context.WithCancelCause(ctx)
	defer abandon(nil)
	select {
	case <-r.lock.Lost():
		return nil, stepOutcome{err: store.ErrLockLost}, false
	default:
	}

	var req *agentv1.RunRequest
	err := r.poller.awaitAnswer(s, func() (err error) {
		req, err = r.dispatch.Request(ctx, s)
		return err
	})
	if err == nil {
		err = r.maintenance.storeStepBegin(s)
	}
	if err != nil {
		return nil, stepOutcome{err: err}, false // nothing was sent, so there is nothing to observe
	}

	if action.IsLong(s) && action.IsOfMove(s) {
		go r.abandonUnwantedCopy(ctx, abandon)
	}

	req.Repeats = repeats
	mutated := false
	result, err = r.callAgent(ctx, s, req, func(e *homelabv1.Event) {
		mutated = mutated || e.GetCall().GetMutating()
		if e.GetOnlyWaits() {
			go func() {
				select {
				case <-r.stopped:
					abandon(errAbandoned)
				case <-ctx.Done():
				}
			}()
		}
		r.forwardEvent(e)
	})
	sawAllCalls := errdefs.IsUnknown(err) || errors.Is(err, errdefs.ErrRefused) // only the agent itself says that
	if mutated || !sawAllCalls {
		r.progress.updateSummary(func(*homelabv1.Summary) { r.progress.mayHaveRun[s] = true })
	}
	if err != nil {
		r.dispatch.Fetches.RecordFailedAttempt(ctx, s, err)
	}

	switch {
	case err == nil:
		return result, stepOutcome{}, false
	case ctx.Err() != nil:
		return nil, stepOutcome{err: context.Cause(ctx)}, false
	case errors.Is(err, context.DeadlineExceeded):
		return nil, stepOutcome{err: err}, false // the step has timed out
	case !errors.Is(err, errdefs.ErrBusy) && !errors.Is(err, errdefs.ErrUnavailable):
		return nil, stepOutcome{err: err}, false
	}

	v, mayRepeat = r.awaitHost(ctx, s, err)
	return nil, v, mayRepeat
}

// abandonUnwantedCopy ends the wait for the copy of a move that was cancelled, because the guest is down meanwhile. The host finishes the copy.
func (r *run) abandonUnwantedCopy(ctx context.Context, abandon context.CancelCauseFunc) {
	for sleep.Idle(ctx, r.timing.Poll) {
		select {
		case <-r.stopped:
			abandon(errAbandoned)
		default:
		}
		if cancelled, _ := r.goal.IsCancelled(); cancelled { // the next call may get an answer
			abandon(errAbandoned)
		}
	}
}

func (r *run) callAgent(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest, emit func(*homelabv1.Event)) (*agentv1.StepResult, error) {
	req.CollectsEvidence = true
	req.RecordsConsole = r.req.IsSelftest()

	client, err := r.agentOf(s)
	if err != nil {
		return nil, err
	}
	within := callTimeout(req)
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	result, err := fleet.RunStep(ctx, client, req, emit)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("the host agent did not finish the step within %s: %w", within, ctx.Err())
	}
	return result, err
}

// forwardEvent adds an agent's event to the journal. It drops the start and the end of a step: runStep reports
// them, because only the controller knows whether a step is retried.
func (r *run) forwardEvent(e *homelabv1.Event) {
	if len(e.GetEvidence()) > 0 {
		r.journal.holdEvidence(e, r.req.Spec)
		return
	}

	r.dispatch.Fetches.RecordEvent(e)
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED, homelabv1.EventKind_EVENT_KIND_STEP_DONE, homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
		return
	default:
		r.progress.emit(e)
	}
}

// awaitHost waits until a step that has failed with cause may be sent again: its host answers, and runs no step for the guest.
// A host that stays unreachable counts as down.
func (r *run) awaitHost(ctx context.Context, s *homelabv1.Step, cause error) (v stepOutcome, isIdle bool) {
	host := s.GetHost()
	var seen fleet.HostState
	observe := func() error {
		seen = r.fleet.Observer.Observe(ctx, []fleet.Target{r.target(host)})[host]
		if !fleet.IsReachable(seen) {
			return errdefs.Unknownf("%s", fleet.WhyHostUnreachable(host))
		}
		return nil
	}

	if s.GetAction() == homelabv1.Action_ACTION_REBOOT { // the reboot may have begun, although its reply was lost
		_, _ = r.poller.waitUntil(r.timing.HostReboot-r.timing.ResponseTimeout, func() bool { return observe() == nil })
	}

	var silence error
	reported := ""
	isIdle = wait.Until(ctx, r.timing.Poll, r.timing.StepsInFlight, func() bool {
		silence = r.poller.awaitAnswer(s, observe)
		busy := blockingStep(seen.Observation, s)
		if silence != nil || busy == nil {
			return true
		}

		if text := waitingText(busy); text != reported {
			reported = text
			r.reportProgress(s, text)
		}
		return false
	})

	switch {
	case ctx.Err() != nil:
		return stepOutcome{err: context.Cause(ctx)}, false
	case silence != nil:
		text := fmt.Sprintf("host %s became unreachable during the run", host)
		return stepOutcome{err: errdefs.Unknownf("%s: %w", text, cause), hostDown: text}, false
	}
	return stepOutcome{err: cause}, isIdle
}

// blockingStep returns the step in flight on a host that s must wait for, or nil.
func blockingStep(obs *homelabv1.Observation, s *homelabv1.Step) *homelabv1.StepInFlight {
	for _, f := range obs.GetSteps() {
		sameGuest := f.GetGuest() != "" && f.GetGuest() == s.GetGuest()
		if f.GetStep() == s.GetId() || sameGuest {
			return f
		}
	}
	return nil
}

func waitingText(f *homelabv1.StepInFlight) string {
	text := fmt.Sprintf("waiting for %s of run %d, running since %s", f.GetStep(), f.GetRun(), f.GetSince().AsTime().Local().Format("15:04:05"))
	if f.GetPhase() != "" {
		text += " (" + f.GetPhase() + ")"
	}
	return text
}

func (r *run) target(host string) fleet.Target {
	if h := r.req.Spec.Hosts[host]; h != nil {
		return fleet.TargetOf(h)
	}
	return fleet.Target{Name: host}
}
