package engine

import (
	"context"
	"log/slog"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// rollback undoes the drains of a run that has not succeeded.
type rollback struct {
	cordons     cordonTracker
	send        func(*homelabv1.Step) (*agentv1.StepResult, error)
	leaveDrain  func(w fleet.State, host string)
	pauseReason func() string

	life     context.Context
	log      *slog.Logger
	op       *assess.Operation // nil for an apply
	progress *progress
}

// cordonTracker knows the cordons of a run; see dispatch.Cordons. UncordonStep returns nil for a step that has set none.
type cordonTracker interface {
	UncordonStep(drain *homelabv1.Step) *homelabv1.Step
	Forget(ctx context.Context, guest string) error
}

// undoDrains undoes the preparations of a run that did not fully succeed: the cordons of its drains, and the record
// of a drained host on which no guest was stopped.
func (rb *rollback) undoDrains(w fleet.State, p *homelabv1.Plan) {
	if drain := p.GetDrain(); drain != nil {
		_, before := w.Drained[drain.GetHost()]
		reboots := rb.op.Reboot() != nil
		if reboots && slices.ContainsFunc(rb.progress.failed, mayHaveStoppedGuests) {
			return
		}
		if before || rb.progress.hasDone("", homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_MIGRATE) {
			return // the end of the drain lifts the cordons
		}
		rb.leaveDrain(w, drain.GetHost())
	}

	for _, drain := range p.GetSteps() {
		s := rb.cordons.UncordonStep(drain)
		if s == nil || rb.progress.hasDone(s.GetGuest(), homelabv1.Action_ACTION_UNCORDON, homelabv1.Action_ACTION_LEAVE) || rb.pauseReason() != "" {
			continue
		}
		rb.uncordon(s)
	}
}

// mayHaveStoppedGuests reports whether guests may be off after a step, even if it has failed.
func mayHaveStoppedGuests(s *homelabv1.Step) bool {
	return s.GetAction() == homelabv1.Action_ACTION_STOP || s.GetAction() == homelabv1.Action_ACTION_REBOOT
}

// endDrain ends the drain of a host that was not rebooted, if the Spec's guests are back. The last stage counts the reboot as
// skipped, because scripts read only the last summary.
func (rb *rollback) endDrain(w fleet.State, lastStage bool) {
	host := rb.op.Host
	if rb.progress.isFlawless() {
		rb.leaveDrain(w, host)
	}
	if lastStage && !rb.op.Maintenance.Preliminary {
		rb.progress.updateSummary(func(sum *homelabv1.Summary) { sum.Skipped++ })
		rb.progress.warnf("", "%s was not rebooted\n%v", host, remediation.Status.To("to see what is left to do"))
	}
}

// uncordon lifts the cordon of a drain. The step does not count in the summary.
func (rb *rollback) uncordon(s *homelabv1.Step) {
	result, err := rb.send(s)
	if err != nil {
		rb.progress.warnf(s.GetGuest(), "the node may still be cordoned: %v\n%v", err, remediation.Apply.To("to uncordon it"))
		return
	}

	if err := rb.cordons.Forget(rb.life, s.GetGuest()); err != nil {
		rb.log.Warn("cordon not forgotten", "guest", s.GetGuest(), "error", err)
	}
	if result.GetChanged() {
		rb.progress.reportNote(s.GetGuest(), homelabv1.NoteKind_NOTE_KIND_INFO, result.GetText())
	}
}
