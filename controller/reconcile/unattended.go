package reconcile

import (
	"cmp"
	"context"
	"errors"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// runUnattended runs and audits a plan that no person asked for. It returns an error unless the run ends as done.
// Only Shutdown interrupts the run; the end of ctx does not.
func (r *Reconciler) runUnattended(ctx context.Context, by, what string, sp *spec.Spec, p *homelabv1.Plan, options fleet.PlanOptions) error {
	stage := request.Stage{Spec: sp, Options: options, Digest: p.GetDigest(), Yes: true, By: by, What: what, Unattended: true, Number: 1}
	return r.runAudited(context.WithoutCancel(ctx), by, p, stage)
}

// runAudited runs a stage and those that follow it. p is its expected plan, for the audit log. An attempt that another run has forestalled
// gets no entry, because the last entry of a goal counts as the result of its command.
func (r *Reconciler) runAudited(ctx context.Context, by string, p *homelabv1.Plan, first request.Stage) error {
	ctx, outcome := rpc.WithAuditNotes(ctx)
	var endAudit func(rpc.Outcome)
	beginAudit := func() (err error) {
		endAudit, err = r.hooks.Audit(ctx, store.AuditEntry{Method: by, On: engine.AuditTargets(p), Goal: first.GoalID, Resumes: first.Resumed})
		return err
	}

	state := ""
	failure := ""
	err := r.runStages(ctx, first, beginAudit, func(resp *controllerv1.ApplyResponse) error {
		if event := resp.GetEvent(); event.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED {
			failure = remediation.TextIn(event).WithoutFixes()
		}
		if sum := resp.GetSummary(); sum != nil {
			state = engine.FinalState(sum)
		}
		return nil
	})
	if endAudit != nil {
		endAudit(outcome(err))
	}

	switch {
	case err != nil:
		r.fleet.Log.Warn("run without a person", "by", by, "error", err)
		return err
	case state != store.StateDone && failure != "":
		return stepFailure(failure)
	case state != store.StateDone:
		return errors.New("the run ended " + cmp.Or(state, "before its first step"))
	}
	return nil
}

// stepFailure is the error of a run in which a step has failed.
type stepFailure string

func (f stepFailure) Error() string { return string(f) }
