package request

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// Stage is the request of one run. Most requests have only one stage.
type Stage struct {
	Request
	Number int // from 1
	// Approval limits what a later stage may destroy or interrupt. It comes from the plan that stage 1 ran.
	Approval *goal.Approval
	// Resumed is true if the stage comes from the store. Then Approval also limits stage 1.
	Resumed bool
	// Expired says why a resumed stage must not run; empty if it may.
	Expired string
	// Run is the number that the stage before has reserved for this one, or 0.
	Run int64
	// Before is the state in which the stage before was planned, if that stage has released the fleet's lock.
	Before *fleet.Stored
	// AnswerTimedOut is true for a return, if the stage before has already waited in vain for something unreachable.
	AnswerTimedOut bool
	// Earlier is the plan of the stage before, if that stage was part of a move.
	Earlier *homelabv1.Plan
}

// IsLater reports whether the stage runs under an earlier confirmation.
func (s Stage) IsLater() bool { return s.Number > 1 || s.Resumed }

// Description returns the request in words, for the record of the run.
func (s Stage) Description() string {
	text := s.What
	if s.Number > 1 {
		text += fmt.Sprint(", part ", s.Number)
	}
	if s.Resumed {
		text += ", continued"
	}
	return text
}

// Approved returns all that the stage and those after it may destroy or interrupt. p is its plan.
func (s Stage) Approved(p *homelabv1.Plan) *goal.Approval {
	if s.IsLater() {
		return s.Approval
	}
	return goal.ApprovalOf(p)
}

// Next returns the request that follows p, the plan of req. ok is false if nothing follows.
func (req Request) Next(p *homelabv1.Plan) (next Request, ok bool) {
	if !req.AllPhases {
		return Request{}, false
	}

	// The same request is repeated at most once. Only an apply that builds a cluster, or follows a take-back or the restore of VMs,
	// or moves guests, can have further stages.
	next = req
	next.Continues = true
	next.Digest = ""
	next.Yes = false
	next.AllPhases = false
	next.Options.Escalate = false
	if req.Options.Op == nil {
		next.Options.Inspection.K3s = nil // only the plan that a person has seen adopts
	}

	switch restored := action.RestoredGuests(p); {
	case action.MovesGuests(p):
		next.Options.Escalate = req.Options.Escalate
		next.AllPhases = true
		return next, true
	case len(restored) > 0: // the apply begins again, now with those VMs
		next.Options.Op = nil
		next.Options.Restored = slices.Concat(req.Options.Restored, restored)
		next.Options.Escalate = req.Options.Escalate
		next.AllPhases = true
		next.Tentative = true
		return next, true
	case req.Options.Op == nil && len(goal.PostponedGuests(p)) > 0:
		return next, len(p.GetSteps()) > 0
	case req.Options.Op == nil:
		return next, slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool {
			return action.VariantOf(s).Renames() || action.VariantOf(s) == action.ReclaimVM
		})
	case len(req.Stages) > 0:
		next.Spec = req.Stages[0].Spec
		next.Options.Op = req.Stages[0].Op
		next.Stages = req.Stages[1:]
		next.AllPhases = true
		return next, len(goal.Blockers(p)) == 0
	case len(req.Then) > 0:
		next.Spec = req.Then[0]
		next.Then = req.Then[1:]
		next.AllPhases = true
		return next, p.GetDrain() != nil || req.Is(assess.OpUndrain, assess.OpTest, assess.OpBackUp)
	case req.Is(assess.OpReturn): // the copy of a move is started once it has been taken back
		return next, slices.ContainsFunc(p.GetSteps(), action.IsOfMove)
	case req.Is(assess.OpTakeBack):
		next.Options.Op = nil
		next.AllPhases = true
		next.Tentative = true
		return next, len(p.GetSteps()) > 0 && len(goal.BlockedGuests(p)) == 0
	case req.Is(assess.OpAdopt):
		next.Options.Op = new(*req.Options.Op)
		next.Options.Op.Finishes = true
		return next, action.AdoptsRestoredVM(p) && req.Options.Op.Guest != ""
	case req.Is(assess.OpRecreate, assess.OpRecreateOutdated):
		return next, len(p.GetSteps()) > 0 && len(goal.PostponedGuests(p)) > 0
	case req.Is(assess.OpRestore, assess.OpForgetCluster):
		next.Options.Op = nil
		next.AllPhases = true
		// The Spec's name confirmed the end of the cluster, not of a guest with the same name.
		next.Options.Destroy = maps.Clone(req.Options.Destroy)
		delete(next.Options.Destroy, req.Spec.Name)
		delete(next.Options.Destroy, req.Options.Op.OtherSpec)
		if req.Is(assess.OpForgetCluster) {
			next.What = "new cluster"
		}
		return next, p.GetForgetsCluster()
	}
	return Request{}, false
}
