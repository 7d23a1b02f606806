package api

import (
	"context"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// completeSpec assigns the open values of the request's Spec. If the controller has lost the Spec and its guests are off, only
// those guests know such values as the version of k3s. The request then begins with a stage that starts them.
func (s *Service) completeSpec(ctx context.Context, req *request.Request, sshKeys []string) error {
	complete := func(ctx context.Context, req *request.Request) error { return s.Chooser.Complete(ctx, req, sshKeys) }
	if req.Options.Op != nil || !req.AllPhases || !s.hasVMsOfUnknownSpec(ctx, req.Spec) {
		return complete(ctx, req)
	}

	first := *req
	first.Options.Op = &assess.Operation{Kind: assess.OpTakeBack}
	first.CompleteSpec = complete
	if err := complete(ctx, &first); err != nil {
		return complete(ctx, req) // that error has all open questions
	}
	p, _, err := s.Planner.Plan(ctx, first)
	if err != nil {
		return err
	}

	if len(p.GetSteps()) == 0 {
		err := complete(ctx, req)
		if explained := len(goal.BlockedGuests(p)) > 0; err == nil || !explained {
			return err
		}
	}
	*req = first
	return nil
}

// hasVMsOfUnknownSpec reports whether a Spec is not stored, although the marker of a VM names one of its guests.
func (s *Service) hasVMsOfUnknownSpec(ctx context.Context, sp *spec.Spec) bool {
	set, err := s.Fleet.Specs(ctx)
	if err != nil || set.ByName(sp.Name) != nil {
		return false
	}

	for _, host := range s.Fleet.Observer.Observe(ctx, s.Fleet.Targets(ctx, sp)) {
		for _, vm := range host.Observation.GetVms() {
			m, _ := mark.Parse(vm.GetMark())
			if sp.Guests[m.Guest] != nil && set.Owner(m.Guest) == nil {
				return true
			}
		}
	}
	return false
}
