package engine

import (
	"context"
	"errors"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sleep"
	"github.com/homeiac/homelab/internal/tracing"
)

// Apply runs the plan of a request if it is the confirmed plan, and then the later parts that the request includes.
// It holds the run lock throughout, so no other run comes between the parts. When ctx ends, no new step starts, and
// Apply returns after the running steps.
//
// Apply calls send with one response at a time, and not again after an error. A slow send does not delay the run.
func (e *Engine) Apply(ctx context.Context, req Request, send func(*controllerv1.ApplyResponse) error) error {
	return e.runParts(ctx, part{req: req, number: 1}, send)
}

func (e *Engine) runParts(ctx context.Context, first part, send func(*controllerv1.ApplyResponse) error) error {
	req := first.req
	e.runs.Add(1)
	defer e.runs.Done()
	responses := startQueue(func(batch []*controllerv1.ApplyResponse) {
		for _, resp := range batch {
			if send != nil && send(resp) != nil {
				send = nil
			}
		}
	})
	defer responses.close()
	lock, err := e.acquireLock(ctx, req.By)
	if err != nil {
		return err
	}
	defer lock.Unlock()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(e.life, func() { stop(ErrShutdown) })()
	go func() {
		select {
		case <-lock.Lost():
			stop(store.ErrLockLost)
		case <-ctx.Done():
		}
	}()
	goal := &storedGoal{Engine: e, lock: lock}
	if first.resumed {
		if err := goal.claim(ctx, req); err != nil {
			return err
		}
	}
	defer goal.end(ctx)
	for next := &first; next != nil && err == nil; {
		r := &run{Engine: e, part: *next, lock: lock, goal: goal, send: responses.put, deferred: map[string]string{}, reboots: map[string]bool{}, began: e.fleet.Now(), span: tracing.From(ctx).Child("run", "by", req.By)}
		next, err = r.execute(ctx)
		r.span.End(err)
	}
	return err
}

// acquireLock takes the run lock. It waits for the lock of a dead controller, which expires within seconds, and for
// the lock of a periodic snapshot or of snippets. For any other holder it returns ErrBusy at once.
func (e *Engine) acquireLock(ctx context.Context, by string) (*store.Lock, error) {
	f := e.fleet
	until := f.Now().Add(e.Timing.RunLock)
	for {
		lock, err := f.Store.RunLock.Acquire(ctx, by, f.Now())
		if !errors.Is(err, errdefs.ErrBusy) {
			return lock, err
		}
		holder, held, heldErr := f.Store.RunLock.Holder(ctx)
		if heldErr != nil {
			return nil, heldErr
		}
		brief := (holder.By == BySnapshots || holder.By == BySnippets) && by != holder.By
		staysHeld := held && !brief && e.hooks.ControllerAlive(ctx, holder.Controller)
		if staysHeld || f.Now().After(until) || !sleep.For(ctx, e.Timing.Poll) {
			return nil, err
		}
	}
}

// stopReason returns why the context of a run has ended. Without another cause, the caller has cancelled it.
func stopReason(ctx context.Context) error {
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) && !errors.Is(cause, context.DeadlineExceeded) {
		return cause
	}
	return dispatch.ErrCancelled
}
