package api

import (
	"context"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// completeSpec assigns the open values of the request's Spec. If the controller has lost the Spec and its guests are off or lost, only
// those guests know such values as the version of k3s. The request then begins with the stages that restore and start them.
func (s *Service) completeSpec(ctx context.Context, req *request.Request, sshKeys []string) error {
	written := req.Spec
	complete := func(ctx context.Context, req *request.Request) error {
		req.Spec = written
		return s.Chooser.Complete(ctx, req, sshKeys)
	}
	req.CompleteSpec = func(ctx context.Context, req *request.Request) error {
		req.Spec = written
		return s.completeSpec(ctx, req, sshKeys)
	}
	if req.Options.Op != nil || !s.mayHaveUnknownVMs(ctx, req.Spec) {
		return complete(ctx, req)
	}

	first := *req
	first.Options.Op = &assess.Operation{Kind: assess.OpTakeBack}
	if err := complete(ctx, &first); err != nil {
		return complete(ctx, req) // that error has all open questions
	}
	p, _, err := s.Planner.Plan(ctx, first)
	if err != nil {
		return err
	}

	if len(action.RestoredGuests(p)) == 0 { // otherwise the restored guests still need that stage
		first.CompleteSpec = complete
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

// mayHaveUnknownVMs reports whether a Spec may have VMs that only their markers describe. The controller may lack the Spec. After a
// recovery, a person may also have restored the old VMs over new ones.
func (s *Service) mayHaveUnknownVMs(ctx context.Context, sp *spec.Spec) bool {
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return false
	}
	isStored := set.ByName(sp.Name) != nil
	switch {
	case isStored && !s.Fleet.Recovered:
		return false
	case !isStored && s.Fleet.Recovered:
		return true
	}

	guests, err := s.Fleet.Store.Guests.All(ctx)
	if err != nil {
		return false
	}
	for _, host := range s.Fleet.Observer.Observe(ctx, s.Fleet.Targets(ctx, sp)) {
		for _, vm := range host.Observation.GetVms() {
			m, _ := mark.Parse(vm.GetMark())
			r := guests[m.Guest]
			hasReplacedVM := isStored && (r.UUID != vm.GetUuid() || (r.Stale && !r.Lifecycle().InCluster() && r.Role != ""))
			if sp.Guests[m.Guest] != nil && (set.Owner(m.Guest) == nil || hasReplacedVM) {
				return true
			}
		}
	}
	return false
}
