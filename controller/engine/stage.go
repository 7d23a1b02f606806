package engine

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/publish/gauges"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// stageRun takes one stage from its plan to its summary. It decides the order in which its components work.
type stageRun struct {
	fleet   *fleet.Fleet
	planner *request.Planner
	timing  *Timing
	metrics *gauges.Metrics

	req           *request.Stage // shared with the components; it does not change while steps run
	life          context.Context
	uncancellable context.Context
	fleetLock     FleetLock
	goal          GoalTracker
	send          func(*controllerv1.ApplyResponse)
	pauseReason   func() string

	progress *progress
	recorder *recorder
	planning *stagePlanner

	// prepare sets these.
	fence       *homelabv1.Fence
	lock        *store.Lock // guards the writes: the fleet's lock, or else the key of the run
	specID      store.SpecID
	specs       *specRecords
	drains      *drainRecords
	maintenance *maintenanceRecords
	window      *updateWindow
	workloads   *workloadGuard
	run         *run

	plan   *homelabv1.Plan // nil until it is confirmed
	copies *fileCopies
}

// execute plans, and runs the plan if it is confirmed. It returns the stage that follows, or nil.
func (sr *stageRun) execute(ctx context.Context) (*request.Stage, error) {
	if sr.req.IsLater() {
		// A later stage always gets a record, because the caller may no longer be there to learn why it did not start.
		if err := sr.recorder.beginRun(context.WithoutCancel(ctx), ""); err != nil {
			return nil, err
		}
	}
	if sr.req.Expired != "" {
		return nil, sr.recorder.abortRun(ctx, errdefs.Errorf(errdefs.ErrRefused, "the interrupted command was not resumed, because %s\n  %v", sr.req.Expired, sr.planning.continueFix("to see the plan and continue")))
	}

	if sr.req.Before != nil {
		if err := sr.retakeLock(ctx, sr.req.Before.LastSpec); err != nil {
			return nil, sr.recorder.abortRun(ctx, err)
		}
	}
	if sr.req.Number > 1 && !sr.req.Resumed {
		sr.req.WaitPolicy.Report = sr.timing.WaitPolicy(sr.fleet, sr.progress.emit).Report
		if err := sr.req.FinalizeSpec(ctx); err != nil {
			return nil, sr.recorder.abortRun(ctx, err)
		}
		if err := sr.planner.Inspect(ctx, &sr.req.Request); err != nil {
			return nil, sr.recorder.abortRun(ctx, err)
		}
	}

	sr.planning.restrictToApproval()
	return sr.planAndRun(ctx)
}

func (sr *stageRun) planAndRun(ctx context.Context) (*request.Stage, error) {
	w, p, err := sr.planning.planWhenIdle(ctx)
	if err != nil {
		return nil, sr.recorder.abortRun(ctx, err)
	}

	if obstacle := findMoveObstacle(p); obstacle != "" && sr.req.IsLater() && sr.pauseReason() == "" {
		if err := sr.awaitObstacle(ctx, w, obstacle); err != nil {
			return nil, sr.recorder.abortRun(ctx, err)
		}
		return sr.planAndRun(ctx)
	}

	if sr.planning.skipUnconfirmedCleanup(p) || sr.planning.skipUnconfirmedGuests(p) {
		return sr.planAndRun(ctx)
	}

	p.Notes = append(p.Notes, sr.req.Notes...)
	sr.req.Notes = nil
	changed, err := sr.planning.checkConfirmation(p)
	switch {
	case err != nil:
		return nil, sr.recorder.abortRun(ctx, err)
	case changed:
		defer sr.send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_ChangedPlan{ChangedPlan: p}})
		rpc.SetAuditResult(ctx, "", "nothing was done: the plan has changed since it was shown")
		return nil, sr.recorder.abortRun(ctx, nil)
	case sr.req.Options.Heal && len(p.GetSteps()) == 0 && !w.HasRollingTaint(sr.req.Spec):
		return nil, sr.recorder.abortRun(ctx, nil) // the guest has recovered by itself
	}

	if err := sr.recorder.beginRun(ctx, sr.planning.restoring); err != nil {
		return nil, err
	}
	isLocked := sr.fleetLock.Held() != nil
	if isLocked {
		switch hasWaited, err := sr.claimGuests(ctx, p); {
		case err != nil:
			return nil, sr.recorder.abortRun(ctx, err)
		case hasWaited:
			return sr.planAndRun(ctx)
		}

		if err := sr.recorder.completeRunBeforeReboot(ctx, w); err != nil {
			sr.fleet.Log.Warn("end of the run before the reboot not stored", "error", err)
		}
		if err := sr.prepare(ctx, w, p); err != nil {
			return nil, sr.recorder.abortRun(ctx, err)
		}
	}

	sr.send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Plan{Plan: p}})
	rpc.AddAuditTargets(ctx, AuditTargets(p)...)
	sr.recorder.reportPlan(p)
	sr.plan = p
	if !isLocked || slices.ContainsFunc(p.GetSteps(), action.IsLong) {
		return sr.runUnlocked(ctx, w, p), nil
	}
	return sr.runLocked(ctx, w, p), nil
}

// runLocked runs the steps of p that need the fleet's lock, and ends the run. It returns the stage that follows, or nil.
func (sr *stageRun) runLocked(ctx context.Context, w fleet.State, p *homelabv1.Plan) *request.Stage {
	sr.runSteps(ctx, w, p)
	if len(sr.progress.succeeded) > 0 {
		sr.run.dispatch.CompleteCluster(ctx)
	}
	return sr.finishStage(ctx, w, p)
}

// finishStage stores what the steps of p have left, and ends the run. It returns the stage that follows, or nil.
func (sr *stageRun) finishStage(ctx context.Context, w fleet.State, p *homelabv1.Plan) *request.Stage {
	complete := sr.progress.hasDoneAll(p)
	if p.GetForgetsCluster() {
		complete = sr.progress.isFlawless() && sr.specs.forgetCluster(w)
		if complete {
			w.Cluster = sr.req.NextCluster()
		}
	}

	// A guest that still boots is slow to check, and would delay the next command.
	if len(p.GetSteps()) > 0 && len(sr.progress.abandoned) == 0 && sr.life.Err() == nil {
		before := w
		w = sr.observeResult(w)
		if complete {
			w = sr.awaitResult(ctx, p, before, w)
		}
		sr.specs.rollBackVersion(w)
	}

	sr.forgetDeletedGuests(w)
	sr.maintenance.forgetDeletedMachines(w)
	if ctx.Err() != nil {
		var next *request.Stage
		if MayReturn(ctx) {
			sr.workloads.finishDrains(sr.life, w)
			next = sr.goal.Cancel(*sr.req)
		}
		sr.completeRun(ctx, w, sr.interruption(ctx), next) // the summary reports the interruption
		return next
	}

	sr.workloads.finishDrains(ctx, w)
	sr.reportRejectedManifests(ctx, w)
	sr.drains.forgetDrainsOfReturnedHosts(w)

	complete = sr.maintenance.recordRunEnd(w, p, complete)
	if sr.planning.restoring != "" && w.Cluster.GetCaHash() != "" {
		sr.takeSnapshot(w, store.SnapshotStatus{}) // the last one holds the cluster that was discarded
	} else if len(sr.progress.succeeded) > 0 && len(sr.progress.failed) == 0 {
		sr.takeFirstSnapshot(w)
	}

	if sr.planning.restoring != "" {
		sr.specs.endRestore()
	}
	sr.specs.recordResult()
	sr.window.recordWindowUsed(p)
	next := sr.goal.Advance(sr.result(w, p, complete))
	isApply := sr.req.Options.Op == nil && !sr.req.Options.Heal
	if isApply && complete && next == nil && len(p.GetSteps()) > 0 {
		sr.reportRemainingWork(w)
	}
	sr.completeRun(ctx, w, nil, next)
	return next
}

// interruption returns why a run ends early. ctx has ended.
func (sr *stageRun) interruption(ctx context.Context) error {
	reason := stopReason(ctx)
	if sr.goal.IsStored() && errors.Is(reason, ErrShutdown) {
		return errGoalSuspended
	}
	return reason
}

// result returns what the run has done. Later stages that a pause prevents count as skipped.
func (sr *stageRun) result(w fleet.State, p *homelabv1.Plan, complete bool) Result {
	stopped := sr.pauseReason()
	_, follows := sr.req.Next(p)
	if stopped != "" && (follows || len(sr.req.Stages) > 0) {
		complete = false
		sr.progress.updateSummary(func(sum *homelabv1.Summary) { sum.Skipped++ })
		sr.progress.reportNote("", homelabv1.NoteKind_NOTE_KIND_SKIPPED, "the remaining phases are skipped: "+stopped)
	}
	return Result{
		Plan: p, Summary: &sr.progress.sum, Complete: complete, Cause: cmp.Or(sr.progress.incompleteReason, stopped), Resumed: sr.req.Stored != nil,
		Stage: *sr.req, State: w, Succeeded: sr.progress.succeeded, Failed: sr.progress.failed, Stopped: stopped,
	}
}

// runSteps runs the steps of p that need the fleet's lock.
func (sr *stageRun) runSteps(ctx context.Context, w fleet.State, p *homelabv1.Plan) {
	guests := make(map[string]bool)
	for _, s := range p.GetSteps() {
		guests[s.GetGuest()] = true
	}
	sr.fleet.SetBusy(guests)
	defer sr.fleet.SetBusy(nil)
	sr.recorder.recordGuests(guests)

	sr.progress.maySkipReboot = maySkipReboot(w, p)
	sr.run.runSteps(ctx, w, withoutLongSteps(p))

	switch {
	case !MayReturn(ctx):
	case sr.progress.rebootSkippedBy != nil:
		sr.skipReboot(w)
	case !sr.progress.hasDoneAll(p):
		sr.drains.giveUpUnusedDrain(w, p.GetDrain())
	}
}

// skipReboot ends the drain of a host that stays on, and changes the stages that follow.
func (sr *stageRun) skipReboot(w fleet.State) {
	op := sr.req.Options.Op
	sr.drains.endDrainForSpec(w, op.Host)
	if err := sr.maintenance.change(records.HostMachine(op.Host), func(m *records.Maintenance) { m.ExpectBack("", time.Time{}) }); err != nil {
		sr.fleet.Log.Warn("end of the turn not stored", "host", op.Host, "error", err)
	}
	sr.req.Stages = plan.StagesWithoutReboot(slices.Concat([]plan.Stage{{Spec: sr.req.Spec, Op: op}}, sr.req.Stages))
	sr.progress.reportStepEvent(sr.progress.rebootSkippedBy, &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: noteName(homelabv1.NoteKind_NOTE_KIND_INFO),
		Text: op.Host + " is not rebooted, because it has no new kernel to boot",
	})
}

// observeResult observes again, so that the summary reports the real state and not the intended one.
func (sr *stageRun) observeResult(w fleet.State) fleet.State {
	stored, err := sr.fleet.ReadRecords(sr.life, sr.req.Spec)
	if err != nil {
		sr.fleet.Log.Warn("memory not read after the run", "error", err)
		stored = w.Stored
	}
	stored.Request = sr.req.Options
	return sr.fleet.ObserveWithRecords(sr.life, sr.req.Spec, stored, nil, true)
}

// awaitResult observes until the hosts of the steps and the k3s API answer, so that a brief outage does not make a complete run
// partial. w is the state after the steps of p.
func (sr *stageRun) awaitResult(ctx context.Context, p *homelabv1.Plan, before, w fleet.State) fleet.State {
	why := sr.whyResultUnknown(p, before, w)
	if why == "" {
		return w
	}

	sr.progress.emit(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Text: why, Limit: durationpb.New(sr.timing.ResponseTimeout)})
	wait.Until(ctx, sr.timing.Poll, sr.timing.ResponseTimeout, func() bool {
		w = sr.observeResult(w)
		return sr.whyResultUnknown(p, before, w) == "" || w.Paused != ""
	})
	return w
}

// whyResultUnknown names what should answer after the steps of p and does not, or returns "". The steps for a full etcd cannot wait
// for the API, because it returns only after the last of them.
func (sr *stageRun) whyResultUnknown(p *homelabv1.Plan, before, w fleet.State) string {
	for _, s := range p.GetSteps() {
		if host := s.GetHost(); !fleet.IsReachable(w.Hosts[host]) && host != p.GetDrain().GetHost() {
			return fleet.WhyHostUnreachable(host)
		}
	}

	switch {
	case !sr.isAPIUnreachable(w):
		return ""
	case slices.ContainsFunc(p.GetSteps(), (*homelabv1.Step).GetEtcdFull):
	case sr.isAPIUnreachable(before), cmp.Or(sr.fleet.Assess(sr.req.Spec, w).WhyClusterUnreachable(), w.WhyUnreachableSince(before.Hosts)) == "":
		return ""
	}
	return "the k3s API does not respond"
}

// isAPIUnreachable reports whether the k3s API does not answer, although a cluster is recorded and one of its servers runs
// on a host that answers.
func (sr *stageRun) isAPIUnreachable(w fleet.State) bool {
	sp := sr.req.Spec
	if goesDown := sr.req.Is(assess.OpHostUpdate) && sr.req.Options.Op.Reboot() != nil; goesDown {
		return false
	}
	if sp.K3s == nil || w.Cluster == nil {
		return false
	}
	if cluster := assess.ClusterOf(sr.fleet.Desired(sp, w), fleet.Observed(sp, w)); fact.IsYes(cluster.API) {
		return false
	}

	return slices.ContainsFunc(sp.GuestNames(), func(name string) bool {
		g := sp.Guests[name]
		rec := w.Guests[name]
		host := w.Hosts[rec.Host]
		joinedServer := g.IsServer() && g.IsK3sNode() && rec.Lifecycle().InCluster()
		runs := func(vm *homelabv1.VirtualMachine) bool {
			return vm.GetUuid() == rec.UUID && vm.GetPower() == homelabv1.Power_POWER_RUNNING
		}
		return joinedServer && fleet.IsReachable(host) && slices.ContainsFunc(host.Observation.GetVms(), runs)
	})
}

// MayReturn reports whether a run may still change something: it goes on, or only its caller has cancelled it.
func MayReturn(ctx context.Context) bool {
	return ctx.Err() == nil || errors.Is(stopReason(ctx), dispatch.ErrCancelled)
}

// stopReason returns why the context of a run has ended. Without another cause, the caller has cancelled it.
func stopReason(ctx context.Context) error {
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) && !errors.Is(cause, context.DeadlineExceeded) {
		return cause
	}
	return dispatch.ErrCancelled
}

// completeRun completes the record of a run that executed its plan, and sends the summary. interrupted and next may be nil.
func (sr *stageRun) completeRun(ctx context.Context, w fleet.State, interrupted error, next *request.Stage) {
	isLast := next == nil || (next.Options.Op.Returns() && !sr.req.Options.Op.Returns())
	if MayReturn(ctx) {
		sr.reportOutage(w, next)
	}
	if next != nil && next.Options.Op.Returns() {
		next.AnswerTimedOut = sr.run.poller.timedOut.Load()
	}

	sum := proto.CloneOf(&sr.progress.sum)
	sum.MutatingCalls = sr.recorder.journal.mutatingCalls()
	sum.SomethingHealthy = slices.ContainsFunc(sr.fleet.Assess(sr.req.Spec, w).Guests, func(g *assess.Guest) bool { return g.Condition.Health == assess.Healthy })
	needsAPI := sr.fleetLock.Held() != nil && (next == nil || !next.Tentative) // otherwise the next stage brings the API back
	sum.ApiSilent = needsAPI && sr.isAPIUnreachable(w)
	sum.Continues = !isLast
	if !isLast && next.AsGoal().IsMaintenance() {
		sum.NextTitle = next.Options.Op.Maintenance.Title
	}
	sum.Took = durationpb.New(sr.fleet.Now().Sub(sr.recorder.began))

	if why := sr.pauseReason(); interrupted == nil && why != "" && sum.GetFailed()+sum.GetRefused() == 0 && FinalState(sum) == store.StateFailed {
		interrupted = errors.New(why) // a cancelled request has not failed
	}
	sr.recorder.completeRun(ctx, sum, interrupted, next)
	if interrupted == nil {
		sr.specs.forgetSelftest(w)
	}
	sr.send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Summary{Summary: sum}})
}
