package reconcile

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// nextStage returns the stage that follows a run, or nil.
func (r *Reconciler) nextStage(res engine.Result) *request.Stage {
	if res.Stopped != "" {
		return nil
	}
	otherSpecsFollow := res.Stage.Options.Op.ReturnsHost() || res.Stage.Is(assess.OpTest, assess.OpBackUp)
	if !res.Complete && !otherSpecsFollow {
		return r.nextRepairStage(res)
	}

	p := res.Plan
	req, ok := res.Stage.Next(p)
	if !ok {
		return nil
	}

	next := &request.Stage{Request: req, Number: res.Stage.Number + 1, Approval: goal.RemainingApproval(res.Stage.Approval, res.Succeeded)}
	if len(res.Stage.Stages) > 0 {
		next.Approval = goal.RemainingApproval(res.Stage.Approved(p), res.Succeeded)
		next.AwaitUntil(r.fleet.Now().Add(r.engine.Timing.HostReboot))
	} else if !res.Stage.IsLater() {
		next.Approval = p.GetNext()
	}

	if action.MovesGuests(p) {
		next.Approval = goal.RemainingApproval(res.Stage.Approved(p), res.Succeeded)
		next.Earlier = p
		return next
	}

	emptyPreview := res.Stage.Options.Op == nil && !res.Stage.PrecedesApply(p) && len(p.GetNext().GetPreview().GetSteps()) == 0
	if emptyPreview && !addsAnything(r.planner.Make(req.Spec, res.State), p) {
		return nil
	}
	return next
}

// addsAnything reports whether the plan after a rename or the reclaiming of a VM has steps, or leaves other guests undone
// than the first plan did. Otherwise no second run is needed.
func addsAnything(next, first *homelabv1.Plan) bool {
	return len(next.GetSteps()) > 0 || !maps.Equal(goal.BlockedGuests(next), goal.BlockedGuests(first))
}

// maxRepairStages ends an escalation whose guest keeps changing its symptom. The longest regular one has these stages:
// start, restart of k3s, reset, recreation, and a wait for an earlier run's repair before them.
const maxRepairStages = 5

// nextRepairStage returns the stage that tries the next repair, or nil. Some steps of the run have not succeeded.
//
// The next stage is the same apply again, so it would repeat every failed step. That is harmless only for a boot or a
// join, which may have failed because the unhealthy guest was missing in the quorum.
func (r *Reconciler) nextRepairStage(res engine.Result) *request.Stage {
	p := res.Plan
	confirmed := res.Stage.Approved(p)
	var unrepaired []*homelabv1.Step
	for _, s := range res.Failed {
		switch a := s.GetAction(); {
		case slices.Contains(confirmed.GetRepairs(), s.GetGuest()) && slices.Contains(p.GetNext().GetRepairs(), s.GetGuest()):
			unrepaired = append(unrepaired, s)
		case a != homelabv1.Action_ACTION_BOOT && a != homelabv1.Action_ACTION_JOIN:
			return nil
		}
	}
	if len(unrepaired) == 0 || res.Stage.Number >= maxRepairStages {
		return nil
	}

	after := r.planner.Make(res.Stage.Spec, res.State)
	if !slices.ContainsFunc(unrepaired, func(s *homelabv1.Step) bool { return !beginsWith(after, s) }) {
		return nil
	}

	req := res.Stage.Request
	req.Digest = ""
	req.Yes = false
	return &request.Stage{Request: req, Number: res.Stage.Number + 1, Approval: goal.RemainingApproval(confirmed, res.Succeeded)}
}

// beginsWith reports whether the first step of p for the guest of s is s again.
func beginsWith(p *homelabv1.Plan, s *homelabv1.Step) bool {
	i := slices.IndexFunc(p.GetSteps(), func(other *homelabv1.Step) bool { return other.GetGuest() == s.GetGuest() })
	return i >= 0 && p.GetSteps()[i].GetId() == s.GetId()
}
