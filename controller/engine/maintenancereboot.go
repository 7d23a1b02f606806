package engine

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// A plan only announces a reboot. The result of the installation decides it.

// mayStayOn reports whether a plan begins the turn of a host. One whose guests have stopped already is finished as announced.
func mayStayOn(w fleet.State, p *homelabv1.Plan) bool {
	_, drained := w.Drained[p.GetDrain().GetHost()]
	return p.GetDrain() != nil && !drained
}

// learnOfReboot notes what the result of a step says about a reboot. r.mu is held.
func (r *run) learnOfReboot(s *homelabv1.Step, result *agentv1.StepResult) {
	switch {
	case result.GetLearned().GetRebootNeeded() != "":
		r.reboots[s.GetGuest()] = true
	case s.GetAction() == homelabv1.Action_ACTION_HOST_INSTALL && r.mayStayOn:
		r.calledOffBy = s
	}
}

// dropReboot ends the drain of a host that stays on, and changes the stages that follow.
func (r *run) dropReboot(w fleet.State) {
	op := r.req.Options.Op
	r.leaveDrain(w, op.Host)
	if err := r.changeMaintenance(records.HostMachine(op.Host), func(m *records.Maintenance) { m.ExpectBack("", time.Time{}) }); err != nil {
		r.fleet.Log.Warn("end of the turn not stored", "host", op.Host, "error", err)
	}
	r.req.Stages = plan.WithoutReboot(slices.Concat([]plan.Stage{{Spec: r.req.Spec, Op: op}}, r.req.Stages))
	r.report(r.calledOffBy, &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: noteName(homelabv1.NoteKind_NOTE_KIND_INFO),
		Text: op.Host + " does not reboot, because no other kernel boots next",
	})
}
