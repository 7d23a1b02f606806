package engine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/xslices"
)

// restartStopped restarts what the steps of p have stopped, where that can be rolled back. The planner decides that on a new
// observation. These steps do not count in the summary, and Ctrl-C does not stop them. before is the state on which p was planned.
func (sr *stageRun) restartStopped(before fleet.State, p *homelabv1.Plan) {
	if sr.req.Is(assess.OpDestroy) {
		return
	}
	sr.down = sr.progress.findOutages(p, sr.planning.restoring != "")
	reversible := xslices.Without(sr.down, func(o outage) bool { return o.irreversible })
	if len(reversible) == 0 || sr.pauseReason() != "" {
		return
	}

	w, back := sr.planReturn(before, reversible)
	inner := *sr
	inner.req = &request.Stage{Spec: sr.req.Spec, Options: w.Request}
	inner.progress = newProgress()
	inner.progress.emit = sr.progress.reportRollback
	inner.setUpSteps(sr.life, w, back)
	inner.run.runSteps(sr.life, w, back.GetSteps())

	stayDown := goal.BlockedGuests(back)
	for _, s := range back.GetSteps() {
		done := slices.Contains(inner.progress.succeeded, s)
		stayDown[s.GetGuest()] = stayDown[s.GetGuest()] || !done
		if s.GetAction() == homelabv1.Action_ACTION_CHANGE {
			sr.recordRevert(before, s, done)
		}
	}
	for _, o := range reversible {
		if slices.Contains(w.Request.Op.NamedGuests(), o.guest) && !stayDown[o.guest] {
			sr.down = slices.DeleteFunc(sr.down, func(down outage) bool { return down == o })
			sr.progress.reportStepEvent(o.stop, &homelabv1.Event{
				Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: noteName(homelabv1.NoteKind_NOTE_KIND_INFO), Text: o.guest + " is back in service",
			})
		}
	}
}

// findOldHardware returns the hardware with which the guests had run whose start on the same host has failed.
func (sr *stageRun) findOldHardware(before fleet.State) map[string]*homelabv1.Hardware {
	old := map[string]*homelabv1.Hardware{}
	for _, s := range sr.progress.failed {
		if s.GetAction() == homelabv1.Action_ACTION_START {
			vm := fleet.VMOf(before.Hosts[s.GetHost()], before.Guests[s.GetGuest()])
			old[s.GetGuest()] = cmp.Or(vm.GetRunningHardware(), vm.GetHardware())
		}
	}
	return old
}

// recordRevert names the changes with which a VM has not started. The old settings count as the Spec's again, so that a later apply
// still removes them.
func (sr *stageRun) recordRevert(before fleet.State, s *homelabv1.Step, done bool) {
	var tried []string
	for _, c := range s.GetChanges() {
		tried = append(tried, action.ChangeText(&homelabv1.Change{Setting: c.GetSetting(), From: c.GetTo(), To: c.GetFrom()}))
	}
	text := s.GetGuest() + " did not start after this change: " + strings.Join(tried, ", ")
	if done {
		text += "; its old settings are back"
	}
	sr.progress.warnf(s.GetGuest(), "%s\n%v", text, remediation.Manual("correct the Spec or the host").Then(remediation.Apply))

	_, _, err := sr.fleet.Store.Guests.Write(sr.life, sr.lock, records.Update(s.GetGuest(), func(rec *records.Guest) {
		rec.Applied = change.Union(rec.LastApplied(), before.Guests[s.GetGuest()].LastApplied())
	}))
	if err != nil {
		sr.fleet.Log.Warn("old settings not recorded", "guest", s.GetGuest(), "error", err)
	}
}

// planReturn plans the return of guests. It waits for unknown facts, unless such a wait has already timed out in this run.
func (sr *stageRun) planReturn(before fleet.State, outages []outage) (w fleet.State, p *homelabv1.Plan) {
	timeout := sr.timing.ResponseTimeout
	if sr.run.poller.timedOut.Load() {
		timeout = 0
	}
	sr.progress.reportRollback(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Text: "checking what has stopped"})

	oldHardware := sr.findOldHardware(before)
	wait.Until(sr.life, sr.timing.Poll, timeout, func() bool {
		w = sr.observeResult(before)
		isQuiet := len(fleet.StepsInFlight(w.Hosts)) == 0 && w.WhyUnreachableSince(before.Hosts) == ""
		knowsMembers := isQuiet && sr.fleet.Assess(sr.req.Spec, w).Cluster.HasQuorum()

		op := &assess.Operation{Kind: assess.OpReturn, OldHardware: oldHardware}
		for _, o := range outages {
			if knowsMembers || !o.mayHaveLeft {
				op.Guests = append(op.Guests, o.guest)
			}
		}
		w.Request = fleet.PlanOptions{Op: op}
		p = sr.planner.Make(sr.req.Spec, w)
		return w.Paused != "" || (len(op.Guests) == len(outages) && goal.Obstacle(p) == "")
	})
	return w, p
}

// reportRollback reports the event of a step that is not in the run's plan.
func (pr *progress) reportRollback(e *homelabv1.Event) {
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		pr.emit(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Guest: e.GetGuest(), Host: e.GetHost(), Text: "rolling back: " + e.GetText()})
	case homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
		pr.warnf(e.GetGuest(), "the rollback failed: %s", remediation.TextIn(e).WithoutFixes())
	case homelabv1.EventKind_EVENT_KIND_CALL, homelabv1.EventKind_EVENT_KIND_NOTE:
		pr.emit(e)
	default:
	}
}
