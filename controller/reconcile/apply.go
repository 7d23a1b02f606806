package reconcile

import (
	"cmp"
	"context"
	"crypto/rand"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/queue"
)

// Apply runs the plan of a request if it is the confirmed plan, and then the later stages that the request includes.
// Except for long steps, it holds the fleet's lock throughout, so no other run comes between the stages. When ctx ends, no new step starts, and
// Apply returns once the guests that it had stopped are started again.
//
// Apply calls send with one response at a time, and not again after an error. A slow send does not delay the run.
func (r *Reconciler) Apply(ctx context.Context, req request.Request, send func(*controllerv1.ApplyResponse) error) error {
	return r.runStages(ctx, request.Stage{Request: req, Number: 1}, func() error { return nil }, send)
}

// runStages calls admitted once no other run is in the request's way, and runs no stage if that call fails.
func (r *Reconciler) runStages(ctx context.Context, first request.Stage, admitted func() error, send func(*controllerv1.ApplyResponse) error) error {
	first.ID = cmp.Or(first.GoalID, rand.Text())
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

	// The return of the guests runs under uncancellable, which the caller cannot cancel.
	uncancellable, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(nil)
	ctx, cancel := context.WithCancelCause(ctx)
	defer context.AfterFunc(uncancellable, func() { cancel(context.Cause(uncancellable)) })()
	defer cancel(nil)
	defer context.AfterFunc(r.life, func() { stop(engine.ErrShutdown) })()

	lock := &fleetLock{reconciler: r, by: req.By, onLost: func() { stop(store.ErrLockLost) }}
	defer lock.Release()
	if !req.Options.Op.BeginsUnlocked() {
		announce := func() {
			waiting := &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Time: timestamppb.New(r.fleet.Now()),
				Text: "a run of the controller itself is in progress"}
			responses.Put(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: waiting}})
		}
		if err := lock.acquire(ctx, announce); err != nil {
			return err
		}
	}

	tracker := &goalTracker{id: req.ID, fleet: r.fleet, life: r.life, lock: lock, nextStage: r.nextStage}
	if !first.Unattended {
		tracker.first = first.AsGoal()
	}
	if first.Resumed {
		if err := tracker.claimInterruptedGoal(ctx, req); err != nil {
			return err
		}
	}
	if err := admitted(); err != nil {
		return err
	}

	output := &requestOutput{put: responses.Put}
	defer output.flush()
	session := engine.Session{Life: r.life, Uncancellable: uncancellable, Lock: lock, Goal: tracker, Send: output.send}

	var err error
	next := &first
	for next != nil && !tracker.hasEnded {
		stage := *next
		if next, err = r.engine.Run(ctx, session, stage); err != nil {
			next = tracker.end(stage, tracker.judgeError(ctx, err))
		}
	}

	output.isReturning = true
	r.runReturn(uncancellable, session, next)
	if !req.Options.Op.Is(assess.OpPruneArchives) {
		r.requestPruning()
	}
	return err
}
