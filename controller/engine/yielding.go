package engine

import (
	"context"
	"errors"
	"fmt"

	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// yieldingSteps has the code of each action that gives way. Such a step lasts only as long as its call to the host agent.
var yieldingSteps = map[homelabv1.Action]func(*run, context.Context, *homelabv1.Step) error{
	homelabv1.Action_ACTION_COPY_FILES:     (*run).copyFiles,
	homelabv1.Action_ACTION_TEST:           (*run).testArchive,
	homelabv1.Action_ACTION_BACK_UP:        (*run).backUp,
	homelabv1.Action_ACTION_PRUNE_ARCHIVES: (*run).pruneArchives,
}

// runYieldingStep claims the guest of a step, and runs the step until it is done or must give way.
func (r *run) runYieldingStep(runCtx context.Context, s *homelabv1.Step) stepOutcome {
	start := r.reportStepStart(s)
	info := action.Of(s.GetAction())
	timed, cancel := context.WithTimeout(r.life, info.Timeout)
	defer cancel()
	ctx, stop := context.WithCancelCause(timed)
	defer stop(nil)
	if info.Cancellable || action.IsOfMove(s) { // the guest of a move is down meanwhile
		defer context.AfterFunc(runCtx, func() { stop(stopReason(runCtx)) })()
	}

	own := r.active.claimFor(s)
	if err := r.takeClaim(ctx, own); err != nil {
		stop(err)
	}
	go r.watchClaim(ctx, own, stop)
	if action.IsOfMove(s) {
		go r.abandonUnwantedCopy(ctx, stop)
	}
	v := stepOutcome{err: yieldingSteps[s.GetAction()](r, ctx, s)}
	gaveWay := ctx.Err() != nil && timed.Err() == nil
	stop(nil)

	r.endClaim(own, v.err == nil && s.GetAction() == homelabv1.Action_ACTION_COPY_FILES)
	switch lasted := r.fleet.Now().Sub(start); {
	case v.err == nil:
		r.handleStepSuccess(s, nil, lasted)
	case errors.Is(context.Cause(ctx), errAbandoned), action.IsOfMove(s) && runCtx.Err() != nil:
		r.progress.reportStopped(s, errAbandoned)
	case gaveWay && own.Routine: // the controller tries again by itself
		r.progress.reportStopped(s, context.Cause(ctx))
	default:
		r.reportStepFailure(s, v, lasted)
	}
	return v
}

// takeClaim claims a guest, and waits for the steps that give way to that claim.
func (r *run) takeClaim(ctx context.Context, own records.GuestClaim) error {
	if err := r.active.claim(ctx, own); err != nil {
		return err
	}
	if own.Action == homelabv1.Action_ACTION_PRUNE_ARCHIVES {
		return r.checkNoOtherRun(ctx)
	}
	if err := r.checkClaims(ctx, own.IsExcludedBy); err != nil {
		return err
	}

	wait.Until(ctx, r.timing.Poll, r.timing.GiveWay, func() bool {
		yielding, _ := r.active.findYielding(ctx, own) // none of them changes the guest
		return len(yielding) == 0
	})
	return nil
}

// endClaim releases a guest, unless the step has left something there that the rest of the run needs.
func (r *run) endClaim(own records.GuestClaim, isNeeded bool) {
	var err error
	if isNeeded {
		own.Done = true
		err = r.active.claim(r.life, own)
	} else {
		err = r.active.release(r.life, own.Guest)
	}
	if err != nil && r.life.Err() == nil {
		r.fleet.Log.Warn("claim not ended", "guest", own.Guest, "error", err)
	}
}

// watchClaim calls stop when the step of a claim must end.
func (r *run) watchClaim(ctx context.Context, own records.GuestClaim, stop context.CancelCauseFunc) {
	for sleep.Idle(ctx, r.timing.Poll) {
		if err := r.checkMayGoOn(ctx, own); err != nil {
			stop(err)
		}
	}
}

func (r *run) checkMayGoOn(ctx context.Context, own records.GuestClaim) error {
	select {
	case <-r.active.key.Lost():
		return errors.New("the run has lost its claim on the guest")
	default:
	}
	if paused, _ := r.fleet.PauseReason(ctx); paused != "" && action.Of(own.Action).Cancellable { // the next call may get an answer
		return errors.New("stopped, because changes are paused")
	}
	if own.Action == homelabv1.Action_ACTION_PRUNE_ARCHIVES {
		return r.checkNoOtherRun(ctx)
	}
	if own.Routine && r.fleet.IsProxmoxBackingUp() {
		return errors.New("stopped, because Proxmox has begun a backup")
	}
	return r.checkClaims(ctx, own.GivesWayTo)
}

// checkClaims returns an error that names the first claim which matches. A store that does not answer ends the claim itself.
func (r *run) checkClaims(ctx context.Context, match func(records.GuestClaim) bool) error {
	claims, _ := r.fleet.Store.Runs.Claims(ctx)
	for _, other := range claims {
		if match(other) {
			return fmt.Errorf("stopped, because %v", other)
		}
	}
	return nil
}

func (r *run) agentOf(s *homelabv1.Step) (agentv1.AgentServiceClient, error) {
	return r.fleet.Agents.Client(s.GetHost(), r.fleet.AddressOf(s.GetHost()))
}

// forwardStepEvent is forwardEvent for a call that does not know its step.
func (r *run) forwardStepEvent(s *homelabv1.Step, e *homelabv1.Event) {
	e.Step = s.GetId()
	e.Guest = s.GetGuest()
	e.Host = s.GetHost()
	r.forwardEvent(e)
}
