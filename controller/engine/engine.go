// Package engine runs one plan. It observes and plans again, checks the plan against what was confirmed, sends the steps to the
// agents in their order, and records the results.
//
// A stageRun calls its components in order: stagePlanner makes the plan, run sends its steps, and recorder writes the run's record.
// Around the steps, maintenanceRecords, drainRecords and workloadGuard have one subject each. All report to one progress.
//
// Long steps run without the fleet's lock; see unlocked.go. Package reconcile holds that lock, and decides what runs next. Package plan
// makes all decisions about guests, and package dispatch completes each step for its agent.
package engine

import (
	"cmp"
	"context"
	"errors"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/publish/gauges"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// ErrShutdown is the reason for which a run stops when the controller shuts down.
var ErrShutdown = errors.New("the controller is shutting down; when it is back, run the same command again")

// errGoalSuspended is ErrShutdown for a goal that is stored.
var errGoalSuspended = errors.New("the controller is shutting down; the command resumes automatically when the controller is back")

// Engine runs the plans of one controller. Its exported fields may be changed before its first use.
type Engine struct {
	Timing  Timing
	Metrics *gauges.Metrics // may be nil

	fleet    *fleet.Fleet
	planner  *request.Planner
	runEnded RunEnded
}

// RunEnded gets the final record of a run and the steps that have succeeded.
type RunEnded func(ctx context.Context, record *controllerv1.RunRecord, succeeded []*homelabv1.Step)

// New returns the engine of a fleet.
func New(f *fleet.Fleet, planner *request.Planner, runEnded RunEnded) *Engine {
	return &Engine{Timing: defaultTiming, fleet: f, planner: planner, runEnded: runEnded}
}

// Session is what the runs of one request share.
type Session struct {
	// Life ends when the controller does. Steps that have begun run under it.
	Life context.Context
	// Uncancellable is the context of the request without its caller's cancellation.
	Uncancellable context.Context
	Lock          FleetLock
	Goal          GoalTracker
	// Send must not block.
	Send func(*controllerv1.ApplyResponse)
}

// FleetLock is the fleet's lock, as one request uses it.
type FleetLock interface {
	// Held returns the lock, or nil while the request does not hold it.
	Held() *store.Lock
	// Await takes the lock. It calls announce if it must wait for another run.
	Await(ctx context.Context, announce func()) error
	// Release does nothing if the lock is not held.
	Release()
}

// pauseReason returns why no step may start now; empty if steps may start. A pause that cannot be read counts as on.
func (s Session) pauseReason(f *fleet.Fleet) string {
	reason, pauseErr := f.PauseReason(s.Life)
	cancelled, goalErr := s.Goal.IsCancelled()
	switch err := cmp.Or(pauseErr, goalErr); {
	case err != nil:
		return "cannot check whether changes are paused: " + err.Error()
	case reason != "":
		return "all changes are paused: " + reason
	case cancelled:
		return "this command was cancelled by a pause or by another command"
	}
	return ""
}

// GoalTracker follows the runs of one request, and decides what comes after each.
type GoalTracker interface {
	// Begin is called before the first step of p.
	Begin(ctx context.Context, stage request.Stage, w fleet.State, p *homelabv1.Plan) error
	// Advance returns the stage that follows a run which was not interrupted, or nil. After an early end, that stage is a return.
	Advance(Result) *request.Stage
	// Cancel returns the return that follows a run which its caller has cancelled, or nil.
	Cancel(request.Stage) *request.Stage
	// IsStored reports whether the request would go on after a restart.
	IsStored() bool
	// IsCancelled reports whether a pause or another command has ended the request. That pause may be over.
	IsCancelled() (bool, error)
}

// Result is what a run has done with its plan.
type Result struct {
	goal.LastRun
	Stage request.Stage
	// State was observed after the steps.
	State             fleet.State
	Succeeded, Failed []*homelabv1.Step
	// Stopped says why no further step may start; empty if one may.
	Stopped string
}

// Run plans a stage, and runs the plan if it is confirmed. It returns the stage that follows, or nil. When ctx ends, no new step
// of the plan starts. Run returns after the running steps.
func (e *Engine) Run(ctx context.Context, s Session, stage request.Stage) (*request.Stage, error) {
	return e.newStageRun(s, &stage).execute(ctx)
}
