package reconcile

import (
	"context"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/queue"
)

// Apply runs the plan of a request if it is the confirmed plan, and then the later stages that the request includes.
// It holds the run lock throughout, so no other run comes between the stages. When ctx ends, no new step starts, and
// Apply returns once the guests that it had stopped are started again.
//
// Apply calls send with one response at a time, and not again after an error. A slow send does not delay the run.
func (r *Reconciler) Apply(ctx context.Context, req request.Request, send func(*controllerv1.ApplyResponse) error) error {
	return r.runStages(ctx, request.Stage{Request: req, Number: 1}, send)
}

func (r *Reconciler) runStages(ctx context.Context, first request.Stage, send func(*controllerv1.ApplyResponse) error) error {
	req := first.Request
	r.runs.Add(1)
	defer r.runs.Done()

	responses := queue.Start(func(batch []*controllerv1.ApplyResponse) {
		for _, resp := range batch {
			if send != nil && send(resp) != nil {
				send = nil
			}
		}
	})
	defer responses.Close()

	acquire := r.acquireLock
	restoresFiles := req.Is(assess.OpRestoreFiles)
	if restoresFiles {
		defer r.suspendBackupTests(ctx)()
		report := func(e *homelabv1.Event) {
			responses.Put(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: e}})
		}
		end, err := r.engine.CopyFiles(ctx, &first, report)
		defer end()
		if err != nil {
			return err
		}
		acquire = func(ctx context.Context, by string) (*store.Lock, error) { return r.awaitLock(ctx, by, report) }
	}

	lock, err := acquire(ctx, req.By)
	if err != nil {
		return err
	}
	defer lock.Unlock()

	// A rollback runs under locked, which the caller cannot cancel.
	locked, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	ctx, cancel := context.WithCancelCause(ctx)
	defer context.AfterFunc(locked, func() { cancel(context.Cause(locked)) })()
	defer cancel(nil)
	defer context.AfterFunc(r.life, func() { stop(engine.ErrShutdown) })()
	go func() {
		select {
		case <-lock.Lost():
			stop(store.ErrLockLost)
		case <-locked.Done():
		}
	}()

	tracker := &goalTracker{fleet: r.fleet, life: r.life, lock: lock, nextStage: r.nextStage, rebootTimeout: r.engine.Timing.HostReboot, rollsBack: req.Options.Op.RollsBack()}
	if first.Resumed {
		if err := tracker.claimInterruptedGoal(ctx, req); err != nil {
			return err
		}
	}

	session := engine.Session{Life: r.life, Lock: lock, Goal: tracker, Send: responses.Put}
	runFrom := func(next *request.Stage) (last request.Stage, err error) {
		for next != nil && err == nil {
			if tracker.rollsBack || restoresFiles { // swapped files need new pods, even after Ctrl-C
				ctx = locked
			}
			last = *next
			next, err = r.engine.Run(ctx, session, last)
		}
		return last, err
	}

	last, err := runFrom(&first)
	if err != nil && last.IsLater() && engine.MayRollBack(ctx) {
		if ctx.Err() == nil {
			session.Send = func(*controllerv1.ApplyResponse) {} // a summary would hide the error from the caller
		}
		_, rollbackErr := runFrom(tracker.rollBack(last, tracker.lastEvent(ctx, err)))
		if rollbackErr != nil {
			r.fleet.Log.Warn("guests not started again", "error", rollbackErr)
		}
	}
	tracker.recordOutcome(ctx, first, err)
	if !req.Unattended {
		r.requestPruning()
	}
	return err
}
