package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/publish/gauges"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/verifytext"
	"github.com/homeiac/homelab/internal/remediation"
)

// run sends the steps of one plan to the agents.
type run struct {
	fleet   *fleet.Fleet
	life    context.Context
	lock    *store.Lock
	req     *request.Stage
	timing  *Timing
	metrics *gauges.Metrics

	number   int64
	specName string   // the Spec that suggested fixes name, or empty
	repairs  []string // guests for which a failed step leads to the next repair
	fence    *homelabv1.Fence
	stopped  <-chan struct{} // closed when no new step may start
	times    stepTimes

	guests    map[string]records.Guest // as the plan has seen them
	namesSpec bool                     // the fleet has several Specs
	active    *activeRun
	copies    *fileCopies
	goal      GoalTracker

	dispatch    *dispatch.Dispatcher
	journal     *journal
	progress    *progress
	poller      *poller
	specs       *specRecords
	maintenance *maintenanceRecords
	window      *updateWindow
	workloads   *workloadGuard
}

// runSteps runs steps in their order. It returns when each has ended or was skipped.
func (r *run) runSteps(ctx context.Context, w fleet.State, steps []*homelabv1.Step) {
	if len(steps) > 0 {
		limits := func(host string) creationLimits { return creationLimitsOf(r.req.Spec.Hosts[host], w.Hosts[host]) }
		do := func(s *homelabv1.Step) stepOutcome { return r.runStep(ctx, s) }
		q := &scheduler{do: do, skip: r.progress.reportSkipped, pauseReason: r.poller.pauseReason, limiter: newCreationLimiter(steps, limits)}
		r.withStepTimes(func() { q.run(ctx, steps) })
	}
	r.dispatch.Release.Close()
}

// runStep runs one step, records its result, and reports it. The end of ctx ends only a Cancellable step.
func (r *run) runStep(ctx context.Context, s *homelabv1.Step) stepOutcome {
	if action.GivesWay(s) {
		return r.runYieldingStep(ctx, s)
	}

	r.dispatch.Workloads.MarkReached(s)
	if r.progress.skipIfUnneeded(s) {
		return stepOutcome{}
	}
	if why := r.window.whyNoNodeUpdate(s); why != "" {
		return stepOutcome{stopReason: why}
	}

	outage := r.dispatch.Results.OutageOf(s.GetGuest())
	start := r.reportStepStart(s)
	send := r.sendWithRetries
	if s.GetVmRestore() != nil {
		send = r.restoreVM
	}

	var result *agentv1.StepResult
	v := stepOutcome{err: r.specs.markRestoreStarted(r.life, s)}
	if v.err == nil {
		result, v = r.workloads.executeStep(s, func() (*agentv1.StepResult, stepOutcome) { return send(r.life, s) })
	}
	if v.err != nil {
		r.regainOutage(s, outage)
	}
	if why, stopped := errors.AsType[stoppedError](v.err); stopped {
		return stepOutcome{stopReason: why.Error()}
	}

	if err := r.dispatch.Results.RecordAttempt(r.life, s, v.err); err != nil && v.err == nil {
		v.err = err
	}
	if v.err == nil {
		var stayed *homelabv1.Override
		stayed, v.err = r.dispatch.Cordons.RecordDrain(r.life, s, result)
		r.workloads.recordOverride(s, stayed)
	}
	if r.workloads.deferRestart(s, v.err) || r.progress.tolerateKernelRemovalFailure(s, v.err) {
		return stepOutcome{}
	}

	v.err = addDrainBlockedFixes(s, v.err)
	if v.err == nil {
		v.err = r.dispatch.Results.Record(r.life, s, result.GetLearned())
	}
	if v.err == nil {
		v.err = r.poller.awaitAnswer(s, func() error { return r.dispatch.Nodes.RestoreSettings(r.life, s) })
	}
	v.err = locateVerifyFailure(s, v.err)
	v.err = r.maintenance.storeStepEnd(s, v.err)
	r.dispatch.Fetches.RecordStepEnd(s)

	lasted := r.fleet.Now().Sub(start)
	switch {
	case errors.Is(v.err, errAbandoned):
		r.metrics.RecordStep(s.GetAction(), gauges.Abandoned, lasted)
		r.progress.reportAbandoned(s, durationpb.New(lasted))
	case v.err == nil:
		r.handleStepSuccess(s, result, lasted)
	default:
		r.handleStepFailure(s, v, lasted)
	}
	return v
}

// regainOutage lets a guest return although a step that was to keep it off has begun, if that step has failed before it took anything.
func (r *run) regainOutage(s *homelabv1.Step, before records.Outage) {
	mayHaveRun := false
	r.progress.updateSummary(func(*homelabv1.Summary) { mayHaveRun = r.progress.mayHaveRun[s] })
	if err := r.dispatch.Results.RegainOutage(r.life, s, before, mayHaveRun); err != nil {
		r.fleet.Log.Warn("owner of the stop not stored", "step", s.GetId(), "error", err)
	}
}

// reportStepStart returns the time of the start.
func (r *run) reportStepStart(s *homelabv1.Step) time.Time {
	r.progress.reportStepEvent(s, &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Phase: action.Of(s.GetAction()).Phase, Text: action.Describe(s) + reasonOf(s),
		Expected: r.times.expectedDuration(s),
	})
	return r.fleet.Now()
}

// handleStepSuccess counts and reports a step that has succeeded.
func (r *run) handleStepSuccess(s *homelabv1.Step, result *agentv1.StepResult, lasted time.Duration) {
	r.metrics.RecordStep(s.GetAction(), gauges.Done, lasted)
	r.times.add(s, lasted)
	r.progress.updateSummary(func(sum *homelabv1.Summary) {
		sum.Done++
		r.progress.succeeded = append(r.progress.succeeded, s)
		r.progress.recordRebootNeed(s, result)
	})

	text := cmp.Or(result.GetText(), action.Describe(s))
	r.progress.reportStepEvent(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_DONE, Phase: action.Of(s.GetAction()).Phase, Text: text, Took: durationpb.New(lasted)})
}

// handleStepFailure cleans up after a step that has failed, and counts and reports it.
func (r *run) handleStepFailure(s *homelabv1.Step, v stepOutcome, lasted time.Duration) {
	if errors.Is(v.err, store.ErrLockLost) {
		r.fleet.Log.Warn("step handed to the run that now has the lock", "step", s.GetId())
	} else if errdefs.IsUnknown(v.err) {
		// Nobody has seen k3s stop in the guest, so its learner may be promoted at any moment. The next join
		// removes the learner after it has seen that k3s does not run.
		r.fleet.Log.Info("the next run checks what the step left", "step", s.GetId())
	} else if err := r.dispatch.Learners.RemoveAfterFailedJoin(r.life, s); err != nil {
		r.reportProgress(s, "the etcd member of the failed join is not removed yet: "+remediation.TextOf(err).WithoutFixes())
	}

	if errors.Is(v.err, errdefs.ErrRefused) || errors.Is(v.err, context.DeadlineExceeded) || s.GetAction() == homelabv1.Action_ACTION_START {
		if err := r.dispatch.Results.RecordFailure(r.life, s, remediation.ForSpec(v.err, r.specName)); err != nil {
			r.fleet.Log.Warn("failure not stored", "step", s.GetId(), "error", err)
		}
	}
	r.reportStepFailure(s, v, lasted)
}

// reportStepFailure counts and reports a step that has failed.
func (r *run) reportStepFailure(s *homelabv1.Step, v stepOutcome, lasted time.Duration) {
	r.metrics.RecordStep(s.GetAction(), gauges.Failed, lasted)
	phase := action.Of(s.GetAction()).Phase
	r.progress.updateSummary(func(sum *homelabv1.Summary) {
		sum.Failed++
		if sum.GetFailed() == 1 {
			r.progress.incompleteReason = action.Describe(s) + ": " + remediation.TextOf(v.err).WithoutFixes()
		}
		r.progress.failed = append(r.progress.failed, s)
	})
	r.progress.reportStepEvent(s, setEventText(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_FAILED, Phase: phase, Took: durationpb.New(lasted)}, r.describeFailure(s, v.err)))
}

func reasonOf(s *homelabv1.Step) string {
	if s.GetReason() == "" {
		return ""
	}
	return ": " + s.GetReason()
}

// sendUnplanned carries out a step of p, which is not the plan of this run. Only its notes and calls become events.
func (r *run) sendUnplanned(w fleet.State, p *homelabv1.Plan, s *homelabv1.Step) error {
	emit := func(e *homelabv1.Event) {
		if e.GetKind() != homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS {
			r.forwardEvent(e)
		}
	}
	d := dispatch.New(dispatch.Config{
		Fleet: r.fleet, Spec: r.req.Spec, State: w, Plan: p, Lock: r.lock, Fence: r.fence, Emit: emit, Stopped: r.stopped, Poll: r.timing.Poll, HostTimeout: r.timing.ReleaseHost,
	})
	defer d.Release.Close()

	req, err := d.Request(r.life, s)
	if err != nil {
		return err
	}
	result, err := r.callAgent(r.life, s, req, emit)
	if err != nil {
		return err
	}
	return d.Results.Record(r.life, s, result.GetLearned())
}

// locateVerifyFailure prefixes the error of a verify step with the location of its commands.
func locateVerifyFailure(s *homelabv1.Step, err error) error {
	key := verifytext.Key(s)
	if err == nil || key == "" || verifytext.NamesSpecKey(err.Error()) {
		return err
	}
	return fmt.Errorf("%s: %w", key, err)
}
