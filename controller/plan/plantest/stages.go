package plantest

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// The model simulates the engine: it runs the stages of an update, and keeps the records of drains.

// Watcher sees each plan before it runs, and chooses how its steps end.
type Watcher interface {
	// BeginPlan may return the plan with its steps in another order. op is nil for an apply.
	BeginPlan(op *assess.Operation, p *homelabv1.Plan) *homelabv1.Plan
	// ChooseOutcome returns the outcome of a step. blocked is the reason for which the controller's recheck refuses the step, or
	// "". A blocked step fails in any case.
	ChooseOutcome(s *homelabv1.Step, blocked string) Outcome
}

// RunRequest plans and runs an operation, or an apply if op is nil. It reports whether all steps succeeded, and no note about a host or
// the cluster holds up a goal.
func (w *World) RunRequest(op *assess.Operation, noRestart bool, watcher Watcher) bool {
	ask := func(want *assess.Desired) {
		want.Operation = op
		want.NoRestart = noRestart
		if op != nil && op.Maintenance != nil {
			want.Inspection = w.Inspect(len(op.Maintenance.Hosts) > 0)
		}
	}
	p := w.PlanWith(ask)

	w.named = op.NamedGuests()
	w.op = op
	defer func() {
		w.named = nil
		w.op = nil
	}()

	ok := w.Apply(watcher.BeginPlan(op, p), func(s *homelabv1.Step) Outcome {
		want := w.Desired()
		want.Operation = op
		want.NoRestart = noRestart
		blocked := plan.RecheckStep(want, w.Observed(), s, w.Now).GetReason()
		how := watcher.ChooseOutcome(s, blocked)
		if blocked == "" {
			return how
		}
		return Fails
	})

	w.observeAndRecord(w.Spec)
	return ok && !IsBlocked(p)
}

// IsBlocked reports whether a plan leaves something undone that concerns a host or the cluster.
func IsBlocked(p *homelabv1.Plan) bool {
	remarks := []homelabv1.NoteKind{homelabv1.NoteKind_NOTE_KIND_UNCHANGED, homelabv1.NoteKind_NOTE_KIND_INFO, homelabv1.NoteKind_NOTE_KIND_WARNING}
	return slices.ContainsFunc(p.GetNotes(), func(n *homelabv1.Note) bool { return n.GetGuest() == "" && !slices.Contains(remarks, n.GetKind()) })
}

// RunMaintenance runs an update or a reboot until a stage fails or is blocked, and reports whether all stages succeeded.
// Unlike the engine it makes no preview, so that each stage must refuse by itself.
func (w *World) RunMaintenance(ask plan.MaintenanceRequest, watcher Watcher) bool {
	seen := w.observeAndRecord(w.Spec)
	want := w.Desired()
	want.Inspection = w.Inspect(!ask.Reboots)

	for _, part := range plan.Stages(ask, []*assess.State{assess.Of(want, seen, w.Now)}) {
		if part.Op.Is(assess.OpUndrain) {
			h := w.Hosts[part.Op.Host]
			if !h.StaysOff {
				w.PowerOn(h.Name)
			}
			part.Op.Reboot().BackBy = w.Now.Add(5 * time.Minute)
			w.ObserveFor(6 * time.Minute)
		}
		if !w.RunRequest(part.Op, ask.NoRestart, watcher) {
			return false
		}
	}
	return true
}

// storeDrain records, before the first step, that a host is drained, or that a person has ended that.
func (w *World) storeDrain(p *homelabv1.Plan) {
	if d := p.GetDrain(); d != nil {
		w.Drained[d.GetHost()] = records.Drain{At: w.Now, Guests: d.GetGuests(), BootID: w.Hosts[d.GetHost()].bootID()}
	}
	if !w.op.Is(assess.OpUndrain) || w.op.Reboot() != nil {
		return
	}
	if d, drained := w.Drained[w.op.Host]; drained {
		d.Ended = true
		w.Drained[w.op.Host] = d
	}
}

// endDrains forgets the drains of hosts that are back, and one that has stopped nothing.
func (w *World) endDrains(p *homelabv1.Plan, flawless bool) {
	if d := p.GetDrain(); d != nil && !flawless && !slices.ContainsFunc(d.GetGuests(), func(g string) bool { return w.Records[g].Lifecycle().Stop.IsRecorded() }) {
		delete(w.Drained, d.GetHost())
	}
	ends := w.op == nil || (w.op.Is(assess.OpUndrain) && (flawless || w.op.Reboot() == nil))
	if len(w.Drained) == 0 || !ends {
		return
	}
	_, back := assess.DrainedHosts(w.Desired(), w.Observed(), w.Now)
	for _, host := range back {
		if w.op == nil || w.op.Host == host {
			delete(w.Drained, host)
		}
	}
}
