package request

import (
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// CheckVersion returns why the cluster cannot move to the new k3s.version of an applied file. A version that is stored already
// blocks nothing, so that repairs continue.
func (req Request) CheckVersion(f *fleet.Fleet, w fleet.State) blocker.Reason {
	last := w.Specs.Own.Complete
	if req.Options.Op != nil || len(req.Text) == 0 || last == nil {
		return blocker.Reason{}
	}
	if last.K3s == nil || req.Spec.K3s == nil || last.K3s.Version == req.Spec.K3s.Version {
		return blocker.Reason{}
	}
	return plan.CheckK3sVersion(f.Assess(req.Spec, w))
}

// refuseForVersion takes all steps out of a plan whose version of k3s is refused. Its Spec is not stored, so they would make
// guests that no stored Spec describes.
func (pl *Planner) refuseForVersion(req Request, w fleet.State, p *homelabv1.Plan) {
	refusal := req.CheckVersion(pl.fleet, w)
	if !refusal.Blocks() {
		return
	}
	if !slices.ContainsFunc(p.GetNotes(), func(n *homelabv1.Note) bool { return n.GetCause() == refusal.Cause }) {
		p.Notes = append(p.Notes, refusal.WithPrefix("k3s.version "+req.Spec.K3s.Version+" is not possible: ").Note("", ""))
	}
	if len(p.GetSteps()) == 0 {
		return
	}
	notes := append(p.GetNotes(), blocker.Info("nothing else is changed until k3s.version is corrected").Note("", ""))
	plan.Refuse(p, notes...)
}
