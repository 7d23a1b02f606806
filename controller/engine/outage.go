package engine

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
	"github.com/homeiac/homelab/internal/xslices"
)

// reportOutage says what stays down when a command ends, and which command finishes the work. next may be nil.
func (sr *stageRun) reportOutage(w fleet.State, next *request.Stage) {
	op := sr.req.Options.Op
	finish := remediation.Apply.To("to finish the work")
	var down []string
	switch {
	case op.Is(assess.OpDestroy), next != nil && !next.Is(assess.OpReturn):
	case op.Is(assess.OpReturn):
		down = sr.reportReturn(w, next == nil)
	case op.Reboot() != nil, op.ReturnsHost():
		finish = remediation.Undrain.To("when "+op.Host+" is running, to start its guests", op.Host)
		host := w.Hosts[op.Host]
		down = xslices.Without(w.Drained[op.Host].Guests, func(guest string) bool {
			return fleet.IsReachable(host) && fleet.VMOf(host, w.Guests[guest]).GetPower() == homelabv1.Power_POWER_RUNNING
		})
	default:
		var lacksRemoval bool
		down, lacksRemoval = sr.progress.findUnfinished(sr.plan, sr.planning.restoring != "")
		down = xslices.Without(down, func(guest string) bool { return next != nil && w.Guests[guest].IsOutOfService() }) // the return reports it
		if op != nil && (lacksRemoval || op.Is(assess.OpUpdate, assess.OpRestore, assess.OpForgetCluster)) {
			finish = remediation.Manual("to finish the work, run the same command again")
		}
	}

	if w.Paused != "" {
		finish = remediation.Resume.To("first").FollowedBy(finish)
	}
	if len(down) > 0 {
		sr.progress.warnf("", "out of service: %s\n%v", human.Abbreviate(down, assess.MaxNamed), finish)
	}
}

// findUnfinished returns the guests that the steps of p have stopped on the way to something else. It omits a guest that was started and has
// failed to come up, because that failure has its own advice. restores is true if an earlier stage has stopped all nodes. lacksRemoval is true
// if a planned removal is not done, which an apply would not finish.
func (pr *progress) findUnfinished(p *homelabv1.Plan, restores bool) (guests []string, lacksRemoval bool) {
	stopped := map[string]bool{}
	unfinished := map[string]bool{}
	for _, s := range p.GetSteps() {
		guest := s.GetGuest()
		if _, seen := stopped[guest]; !seen {
			stopped[guest] = restores
		}

		done := slices.Contains(pr.succeeded, s)
		switch a := s.GetAction(); {
		case a == homelabv1.Action_ACTION_STOP, a == homelabv1.Action_ACTION_HALT:
			stopped[guest] = stopped[guest] || pr.mayHaveRun[s]
		case records.IsRemovalStep(s) && !done:
			unfinished[guest] = true
			lacksRemoval = lacksRemoval || stopped[guest]
		case a == homelabv1.Action_ACTION_START, a == homelabv1.Action_ACTION_RESTORE:
			unfinished[guest] = unfinished[guest] || !done
		case a == homelabv1.Action_ACTION_BOOT, a == homelabv1.Action_ACTION_JOIN:
			unfinished[guest] = unfinished[guest] || !done
			stopped[guest] = stopped[guest] && !slices.Contains(pr.failed, s)
		}
	}

	for guest, isStopped := range stopped {
		if isStopped && (unfinished[guest] || (p.GetForgetsCluster() && p.GetNext() != nil)) {
			guests = append(guests, guest)
		}
	}
	slices.Sort(guests)
	return guests, lacksRemoval
}

// reportReturn says what a return has brought back. If it is the last stage, it returns the guests that are still stopped.
func (sr *stageRun) reportReturn(w fleet.State, isLast bool) (down []string) {
	unfinished := goal.BlockedGuests(sr.plan)
	lastSteps := map[string]*homelabv1.Step{}
	for _, s := range sr.plan.GetSteps() {
		done := slices.Contains(sr.progress.succeeded, s)
		unfinished[s.GetGuest()] = unfinished[s.GetGuest()] || !done
		lastSteps[s.GetGuest()] = s
		if s.GetAction() == homelabv1.Action_ACTION_CHANGE && sr.run.guests[s.GetGuest()].SettingsToRestore() != nil {
			sr.reportRevert(s, done)
		}
	}

	for _, guest := range sr.req.Spec.GuestNames() {
		switch wasStopped := !sr.run.guests[guest].Outage.StoppedAt.IsZero(); {
		case !wasStopped || !isLast:
		case unfinished[guest]:
			down = append(down, guest)
		case lastSteps[guest] != nil && !w.Guests[guest].StoppedByHomelab:
			sr.progress.reportStepEvent(lastSteps[guest], &homelabv1.Event{
				Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: noteName(homelabv1.NoteKind_NOTE_KIND_INFO), Text: guest + " is back in service",
			})
		}
	}
	return down
}

// reportRevert names the changes with which a VM has not started.
func (sr *stageRun) reportRevert(s *homelabv1.Step, done bool) {
	var tried []string
	for _, c := range s.GetChanges() {
		tried = append(tried, action.ChangeText(&homelabv1.Change{Setting: c.GetSetting(), From: c.GetTo(), To: c.GetFrom()}))
	}

	text := s.GetGuest() + " did not start after this change: " + strings.Join(tried, ", ")
	if done {
		text += "; its old settings are back"
	}
	sr.progress.warnf(s.GetGuest(), "%s\n%v", text, remediation.Manual("correct the Spec or the host").Then(remediation.Apply))
}
