package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/gauges"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/tracing"
)

// pace is how patient the controller is; tests are less so.
type pace struct {
	// poll is the pause between two looks while something is waited for.
	poll time.Duration
	// gone is how long a host may be away in the middle of a step before it
	// counts as silent: an agent that is restarted is back sooner.
	gone time.Duration
	// busy is how long apply waits for a lock or a task before it plans around it.
	busy time.Duration
	// lock is how long apply waits for the lock of a controller that died.
	lock time.Duration
	// flight is how long apply waits for steps of an earlier run.
	flight time.Duration
	// ripen is the pause between two looks while evidence must last, slack how
	// much longer it is looked than it must.
	ripen, slack time.Duration
	// watch is how often the hosts are asked in the background, look how often
	// guests are looked into then while all are well, and heal how long the
	// controller does nothing by itself after a run of its own that failed.
	watch, look, heal time.Duration
	// backup is how long it waits after an etcd snapshot that could not be taken.
	backup time.Duration
	// noSync has the store not wait for the disk.
	noSync bool
}

var usualPace = pace{
	poll: time.Second, gone: 20 * time.Second, busy: time.Minute, lock: 15 * time.Second, flight: 45 * time.Minute,
	ripen: 5 * time.Second, slack: ripeSlack, watch: 10 * time.Second, look: 30 * time.Second, heal: time.Minute,
	backup: 15 * time.Minute,
}

// limit is longer than the agents' own deadlines, which end a step with a
// better text. It only keeps a run from hanging on an agent that is broken.
func limit(req *agentv1.RunRequest) time.Duration { return action.Deadline(req) + 5*time.Minute }

// step carries out one step to its end and tells it.
func (r *run) step(s *homelabv1.Step) verdict {
	start := r.c.Now()
	phase := action.Of(s.GetAction()).Phase
	r.tell(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Phase: phase, Text: action.Describe(s) + reasonOf(s), Expected: r.times.expected(s)})
	span := r.span.Child("step "+action.Of(s.GetAction()).Phase, "step", s.GetId(), "guest", s.GetGuest(), "host", s.GetHost())
	result, v := r.attempts(s, span)
	span.End(v.err)
	if err := r.dispatch.Results.RecordAttempt(r.c.life, s, v.err); err != nil && v.err == nil {
		v.err = err
	}
	if v.err == nil {
		v.err = r.dispatch.Cordons.RecordDrain(r.c.life, s, result)
	}
	if v.err == nil {
		v.err = r.dispatch.Results.Record(r.c.life, s, result.GetLearned())
	}
	r.dispatch.Fetches.StepEnded(s)
	lasted := r.c.Now().Sub(start)
	took := durationpb.New(lasted)
	if errors.Is(v.err, errGivenUp) {
		r.c.metrics.StepEnded(s.GetAction(), gauges.GivenUp, lasted)
		r.givenUp(s, took)
		return v
	}
	if v.err == nil {
		text := result.GetText()
		if text == "" {
			text = action.Describe(s)
		}
		r.c.metrics.StepEnded(s.GetAction(), gauges.Done, lasted)
		r.times.add(s, lasted)
		r.count(func(sum *homelabv1.Summary) {
			sum.Done++
			r.done = append(r.done, s)
		})
		r.tell(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_DONE, Phase: phase, Text: text, Took: took})
		return v
	}
	if errors.Is(v.err, errLockLost) {
		r.c.Log.Warn("step handed to the run that now has the lock", "step", s.GetId())
	} else if v.hostDown != "" {
		// Nobody saw its unit stopped: its learner may be promoted this moment. The
		// next join takes it back, once it is seen that nobody serves it.
		r.c.Log.Info("the next run checks what the step left", "step", s.GetId())
	} else if err := r.dispatch.Learners.RemoveAfterFailedJoin(r.c.life, s); err != nil {
		r.tell(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: phase, Text: "the etcd member of the failed join is not removed yet: " + err.Error()})
	}
	r.c.metrics.StepEnded(s.GetAction(), gauges.Failed, lasted)
	r.count(func(sum *homelabv1.Summary) { sum.Failed++ })
	r.tell(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Phase: phase, Text: failureText(s, v.err, r.record.GetRun()), Took: took})
	return v
}

// givenUp tells of a step that only waited when its run was interrupted, and what goes on
// without it.
func (r *run) givenUp(s *homelabv1.Step, took *durationpb.Duration) {
	i := action.Of(s.GetAction())
	left := fmt.Sprintf("%s continues %s by itself", s.GetGuest(), cmp.Or(i.GoesOn, i.Phase))
	r.count(func(sum *homelabv1.Summary) {
		sum.Skipped++
		r.left = append(r.left, left)
	})
	r.tell(s, &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Phase: i.Phase, Took: took,
		Text: fmt.Sprintf("%s: %s; %s", action.Describe(s), errGivenUp, left),
	})
}

func reasonOf(s *homelabv1.Step) string {
	if s.GetReason() == "" {
		return ""
	}
	return ": " + s.GetReason()
}

// failureText says what failed where, the raw cause, and what to type next.
func failureText(s *homelabv1.Step, err error, run int64) string {
	text := action.Describe(s) + ": " + err.Error()
	if strings.Contains(text, "hlctl ") {
		return text // it says so already
	}
	switch errdefs.KindOf(err) {
	case errdefs.ErrUnavailable:
		return text + "\n  see the hosts: hlctl hosts; then run it again: hlctl apply"
	case errdefs.ErrBusy:
		return text + "\n  to see what is running: hlctl status; then run it again: hlctl apply"
	case errdefs.ErrRefused, errdefs.ErrInvalid, errdefs.ErrNotFound, errdefs.ErrExists, errdefs.ErrDenied, errdefs.ErrUnsupported:
		if action.Of(s.GetAction()).Joins { // the same command may be a restore, which would begin again
			return text + "\n  correct that, then: hlctl apply"
		}
		return text + "\n  correct that, then run the same command again"
	}
	return fmt.Sprintf("%s\n  for the details: hlctl runs show %d; then run it again: hlctl apply", text, run)
}

// attempts sends a step until it has a result.
func (r *run) attempts(s *homelabv1.Step, span tracing.Span) (*agentv1.StepResult, verdict) {
	for n := 1; ; n++ {
		if result, v, again := r.attempt(s, span, n); !again {
			return result, v
		}
	}
}

// attempt sends a step for the nth time, and says whether to send it again. What happened
// to one whose call broke off is found by looking again, never guessed. Once the run lock is
// lost nothing is sent: another run may have begun, and its agents need not have heard of
// it yet to refuse this one.
func (r *run) attempt(s *homelabv1.Step, span tracing.Span, n int) (result *agentv1.StepResult, v verdict, again bool) {
	ctx, giveUp := context.WithCancelCause(span.In(r.c.life))
	defer giveUp(nil)
	select {
	case <-r.lock.Lost():
		return nil, verdict{err: errLockLost}, false
	default:
	}
	req, err := r.dispatch.Request(ctx, s)
	if err != nil {
		return nil, verdict{err: err}, false // nothing was sent, so there is nothing to look for
	}
	result, err = r.call(ctx, s, req, func(e *homelabv1.Event) {
		if e.GetOnlyWaits() {
			go func() {
				select {
				case <-r.stopped:
					giveUp(errGivenUp)
				case <-ctx.Done():
				}
			}()
		}
		r.pass(e)
	})
	if err != nil {
		r.dispatch.Fetches.AttemptFailed(ctx, s, err)
	}
	switch {
	case err == nil:
		return result, verdict{}, false
	case ctx.Err() != nil:
		return nil, verdict{err: context.Cause(ctx)}, false
	case errors.Is(err, context.DeadlineExceeded):
		return nil, verdict{err: err}, false // a wait that reached its limit is told at once
	case !errors.Is(err, errdefs.ErrBusy) && !errors.Is(err, errdefs.ErrUnavailable):
		return nil, verdict{err: err}, false
	}
	if v := r.lookAgain(ctx, s, err); v.err != nil {
		return nil, v, false
	}
	select {
	case <-r.stopped: // it ended, and trying again would begin it anew
		return nil, verdict{err: err}, false
	default:
	}
	if !r.dispatch.ShouldRetry(s, n) {
		return nil, verdict{err: err}, false
	}
	r.tell(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: action.Of(s.GetAction()).Phase, Text: "trying again after: " + err.Error()})
	return nil, verdict{}, true
}

func (r *run) call(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest, emit func(*homelabv1.Event)) (*agentv1.StepResult, error) {
	client, err := r.c.Agents.Client(s.GetHost(), r.c.AddressOf(s.GetHost()))
	if err != nil {
		return nil, err
	}
	within := limit(req)
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	result, err := fleet.RunStep(ctx, client, req, emit)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("the agent did not end it within %s: %w", within, ctx.Err())
	}
	return result, err
}

// pass takes an agent's event. How a step begins and ends is told here and not
// there: only here it is known whether it is tried again.
func (r *run) pass(e *homelabv1.Event) {
	r.dispatch.Fetches.NoteEvent(e)
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED, homelabv1.EventKind_EVENT_KIND_STEP_DONE, homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
		return
	default:
		r.journal.add(e)
	}
}

// lookAgain waits until a step may be sent again: until its host is back and
// carries out nothing for the guest. A host that stays away is down.
func (r *run) lookAgain(ctx context.Context, s *homelabv1.Step, cause error) verdict {
	patience, overall := time.NewTimer(r.c.pace.gone), time.NewTimer(r.c.pace.flight)
	defer patience.Stop()
	defer overall.Stop()
	tick := time.NewTimer(r.c.pace.poll)
	defer tick.Stop()
	told := ""
	for {
		select {
		case <-ctx.Done():
			return verdict{err: context.Cause(ctx)}
		case <-overall.C:
			return verdict{err: cause}
		case <-patience.C:
			text := fmt.Sprintf("host %s stopped answering during the run", s.GetHost())
			return verdict{err: errdefs.Errorf(errdefs.ErrUnavailable, "%s: %w", text, cause), hostDown: text}
		case <-tick.C:
		}
		seen := r.c.Observer.Observe(ctx, []fleet.Target{r.target(s.GetHost())})[s.GetHost()]
		if fleet.Answers(seen) {
			patience.Reset(r.c.pace.gone)
			busy := working(seen.Observation, s)
			if busy == nil {
				return verdict{}
			}
			if text := waitingFor(busy); text != told {
				told = text
				r.tell(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: action.Of(s.GetAction()).Phase, Text: text})
			}
		} else if told == "" {
			told = "waiting for the agent, which does not answer"
			r.tell(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Phase: action.Of(s.GetAction()).Phase, Text: told, Limit: durationpb.New(r.c.pace.gone)})
		}
		tick.Reset(r.c.pace.poll)
	}
}

// working is what a host carries out that a step must wait for; nil is nothing.
func working(obs *homelabv1.Observation, s *homelabv1.Step) *homelabv1.StepInFlight {
	for _, f := range obs.GetSteps() {
		if f.GetStep() == s.GetId() || f.GetGuest() != "" && f.GetGuest() == s.GetGuest() {
			return f
		}
	}
	return nil
}

func waitingFor(f *homelabv1.StepInFlight) string {
	text := fmt.Sprintf("waiting for %s of run %d, running since %s", f.GetStep(), f.GetRun(), f.GetSince().AsTime().Local().Format("15:04:05"))
	if f.GetPhase() != "" {
		text += " (" + f.GetPhase() + ")"
	}
	return text
}
