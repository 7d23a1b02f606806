package api

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/status"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// maxGoalID is the longest id of a goal, in bytes.
const maxGoalID = 64

// Plan observes all hosts that answer, and returns the plan. It changes nothing.
func (s *Service) Plan(ctx context.Context, in *controllerv1.PlanRequest) (_ *controllerv1.PlanResponse, err error) {
	req, err := s.parseRequest(ctx, in, fleet.WaitPolicy{})
	defer func() { err = s.addSpecToError(ctx, req.Spec, err) }()
	if err == nil {
		err = s.Chooser.ProbeExplicitAddresses(ctx, &req, false)
	}
	if err == nil {
		err = s.prepareArchives(ctx, req.Options.Op)
	}
	if err != nil {
		return nil, err
	}

	p, w, err := s.Planner.Plan(ctx, req)
	if err == nil && s.Watcher.RefreshArchivesAfterLoss(ctx) {
		p, w, err = s.Planner.Plan(ctx, req)
	}
	if err != nil {
		return nil, err
	}
	if len(req.Notes) > 0 {
		p = proto.CloneOf(p) // the Planner may have cached it
		p.Notes = append(p.Notes, req.Notes...)
	}
	if in.GetToConfirm() {
		s.Go(func(life context.Context) { s.prepareHosts(life, p, w.Hosts) })
	}

	return &controllerv1.PlanResponse{
		Plan: p, Hosts: fleet.HostStatuses(w.Hosts), Guests: status.Guests(s.Fleet.Assess(req.Spec, w)),
		ExternalEndpoint: externalEndpoint(req.Spec),
	}, nil
}

// prepareHosts asks the hosts whose VMs a plan changes to preload their programs. A failure only delays that host's start.
func (s *Service) prepareHosts(ctx context.Context, p *homelabv1.Plan, all map[string]fleet.HostState) {
	hosts := map[string]fleet.HostState{}
	for _, step := range p.GetSteps() {
		switch step.GetAction() {
		case homelabv1.Action_ACTION_CREATE, homelabv1.Action_ACTION_CHANGE, homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_DESTROY:
			hosts[step.GetHost()] = all[step.GetHost()]
		default:
		}
	}
	s.Fleet.QueryHosts(ctx, hosts, func(ctx context.Context, _ string, client agentv1.AgentServiceClient) error {
		_, err := client.Prepare(ctx, &agentv1.PrepareRequest{})
		return err
	})
}

// Apply runs the plan that was confirmed.
func (s *Service) Apply(in *controllerv1.ApplyRequest, stream controllerv1.ControllerService_ApplyServer) (err error) {
	ctx := stream.Context()
	caller, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return err
	}

	// This comes first, because parseRequest can take minutes to verify a snapshot.
	ctx, release, err := s.detach(ctx, cmp.Or(in.GetGoalId(), in.GetStopId()))
	if err != nil {
		return err
	}
	defer release()

	patience := s.Timing.WaitPolicy(s.Fleet, func(e *homelabv1.Event) {
		_ = stream.Send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: e}}) // a run outlasts its caller
	})
	req, err := s.parseRequest(ctx, in, patience)
	defer func() { err = s.addSpecToError(ctx, req.Spec, err) }()
	if err == nil {
		err = s.Chooser.ProbeExplicitAddresses(ctx, &req, in.GetDigest() != "")
	}
	if err != nil {
		return err
	}
	if err := s.unpackSnapshot(ctx, req); err != nil {
		return err
	}

	what, _ := operationText(in)
	req.Digest = in.GetDigest()
	req.Yes = in.GetYes()
	req.NewSpec = in.GetNewSpec()
	req.RenamesSpec = in.GetRenamesSpec()
	req.GoalID = in.GetGoalId()
	req.By = caller.String()
	req.What = truncateText(what, maxAuditText)
	switch {
	case req.Options.Op == nil:
		return s.Reconciler.Apply(ctx, req, s.withFirstCopies(ctx, req.Spec, stream.Send))
	case req.Is(assess.OpBackUp):
		defer s.Go(s.Watcher.RefreshArchives) // the next command must know the new archives
	case req.Is(assess.OpTest):
		defer s.Go(func(life context.Context) { _ = s.Watcher.Check(life) }) // it notifies people of a failure
	}
	return s.Reconciler.Apply(ctx, req, stream.Send)
}

// detach returns the context of a confirmed request, which a lost connection does not end. StopGoal ends it by its id.
func (s *Service) detach(ctx context.Context, id string) (detached context.Context, release func(), err error) {
	if err := checkGoalID(id); err != nil {
		return nil, nil, err
	}
	return s.Reconciler.Detach(ctx, id)
}

// StopGoal makes a request start no new step.
func (s *Service) StopGoal(ctx context.Context, req *controllerv1.StopGoalRequest) (*controllerv1.StopGoalResponse, error) {
	if err := checkGoalID(req.GetGoalId()); err != nil {
		return nil, err
	}
	was, err := s.Reconciler.StopGoal(ctx, req.GetGoalId())
	return &controllerv1.StopGoalResponse{WasRunning: was}, err
}

func checkGoalID(id string) error {
	if id == "" || len(id) > maxGoalID {
		return errdefs.Errorf(errdefs.ErrInvalid, "the id of a request must have 1 to %d bytes", maxGoalID)
	}
	return nil
}
