package engine

import (
	"cmp"
	"context"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/request"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// newStageRun returns a stage with the components that work before it has a plan.
func (e *Engine) newStageRun(s Session, req *request.Stage) *stageRun {
	f := e.fleet
	pauseReason := func() string {
		if req.Options.DespitePause {
			return ""
		}
		return s.pauseReason(f)
	}
	progress := newProgress()
	recorder := &recorder{fleet: f, life: s.Life, fleetLock: s.Lock, req: req, send: s.Send, runEnded: e.runEnded, progress: progress, began: f.Now()}
	planning := &stagePlanner{fleet: f, planner: e.planner, timing: &e.Timing, req: req, fleetLock: s.Lock, pauseReason: pauseReason, recorder: recorder}

	return &stageRun{
		fleet: f, planner: e.planner, timing: &e.Timing, metrics: e.Metrics,
		req: req, life: s.Life, uncancellable: s.Uncancellable, fleetLock: s.Lock, goal: s.Goal, send: s.Send, pauseReason: pauseReason,
		progress: progress, recorder: recorder, planning: planning, copies: &fileCopies{},
	}
}

// openRecords adds the components that write records. They need the number of the run, and must be added again when the run
// has taken or released the fleet's lock.
func (sr *stageRun) openRecords(w fleet.State) {
	f := sr.fleet
	sr.specID = w.SpecID()
	sr.lock = cmp.Or(sr.fleetLock.Held(), sr.recorder.active.key)
	sr.specs = &specRecords{fleet: f, life: sr.life, lock: sr.lock, req: sr.req, specID: sr.specID, progress: sr.progress}
	sr.drains = &drainRecords{fleet: f, life: sr.life, lock: sr.lock, req: sr.req, specID: sr.specID, progress: sr.progress}
	sr.maintenance = &maintenanceRecords{
		table: f.Store.Maintenance, fleet: f, hosts: f.Observer.All, now: f.Now, log: f.Log, timing: sr.timing,
		life: sr.life, lock: sr.lock, req: sr.req, number: sr.recorder.record.GetRun(), progress: sr.progress,
	}
}

// setUpSteps adds the components that execute p. When ctx ends, they start no new step.
func (sr *stageRun) setUpSteps(ctx context.Context, w fleet.State, p *homelabv1.Plan) {
	f := sr.fleet
	timing := sr.timing
	poller := &poller{timing: timing, lockLost: sr.lock.Lost(), stopped: ctx.Done(), pauseReason: sr.pauseReason, progress: sr.progress}
	sr.window = &updateWindow{
		fleet: f, life: sr.life, lock: sr.lock, req: sr.req, specID: sr.specID, planner: sr.planner,
		record: sr.recorder.record, progress: sr.progress, poller: poller, maintenance: sr.maintenance,
	}

	r := &run{
		fleet: f, life: sr.life, lock: sr.lock, req: sr.req, timing: timing, metrics: sr.metrics,
		number: sr.recorder.record.GetRun(), specName: sr.recorder.journal.spec, repairs: p.GetNext().GetRepairs(), fence: sr.fence, stopped: ctx.Done(),
		guests: w.Guests, active: sr.recorder.active, copies: sr.copies, goal: sr.goal, namesSpec: len(w.Others) > 0,
		journal: sr.recorder.journal, progress: sr.progress, poller: poller, specs: sr.specs, maintenance: sr.maintenance, window: sr.window,
	}
	r.dispatch = dispatch.New(dispatch.Config{
		Fleet: f, Spec: sr.req.Spec, State: w, Plan: p, LaterStages: sr.req.Stages, Lock: sr.lock, Fence: sr.fence, RequestID: sr.req.ID,
		Emit: r.forwardEvent, Stopped: r.stopped, Poll: timing.Poll, HostTimeout: timing.ReleaseHost,
		PodMinWait: timing.PodMinWait, PodExtraWait: timing.PodExtraWait,
	})
	r.workloads = &workloadGuard{
		cluster: r.dispatch.Workloads, changeMaintenance: sr.maintenance.change,
		life: sr.life, req: sr.req, timing: timing, progress: sr.progress, poller: poller,
	}

	sr.run = r
	sr.workloads = r.workloads
}
