package api

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/reconcile"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// TestVolumes tests the newest backups of guests.
func (s *Service) TestVolumes(req *controllerv1.TestVolumesRequest, stream controllerv1.ControllerService_TestVolumesServer) error {
	ctx := stream.Context()
	if !req.GetDryRun() {
		detached, release, err := s.detach(ctx, req.GetStopId())
		if err != nil {
			return err
		}
		defer release()
		ctx = detached
	}

	if req.GetAccept() && len(req.GetGuests()) == 0 {
		return errdefs.Errorf(errdefs.ErrInvalid, "name the guests whose new state you accept")
	}
	specs, guests, err := s.findGuestsToTest(ctx, req.GetGuests())
	if err != nil {
		return err
	}
	if err := s.refuseDuringPause(ctx); err != nil {
		return err
	}

	listing, cancel := context.WithTimeout(ctx, fleet.RequestedListTimeout)
	defer cancel()
	s.Watcher.RefreshArchives(listing)

	p := &homelabv1.Plan{}
	var tests []reconcile.BackupTest
	for _, sp := range specs {
		more, err := s.planBackupTests(ctx, sp, guests, req, p)
		if err != nil {
			return err
		}
		tests = append(tests, more...)
	}
	if err := stream.Send(&controllerv1.TestVolumesResponse{Plan: p}); err != nil || req.GetDryRun() {
		return err
	}

	defer s.Go(func(life context.Context) { _ = s.Watcher.Check(life) }) // it notifies people of a failure
	return s.Reconciler.TestBackups(ctx, tests, func(resp *controllerv1.TestVolumesResponse) {
		_ = stream.Send(resp) // the results are recorded without a caller too
	})
}

// findGuestsToTest returns the Specs that the caller means, and the guests that the names stand for.
func (s *Service) findGuestsToTest(ctx context.Context, names []string) (specs []*spec.Spec, guests []string, err error) {
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, one := range set.Permanent() {
		if named := rpc.SpecOf(ctx) == "" || rpc.SpecOf(ctx) == one.Name; named && !one.Destroyed {
			specs = append(specs, one.Complete)
		}
	}

	guests = set.ExpandPools(names...)
	for _, name := range guests {
		if !slices.ContainsFunc(specs, func(sp *spec.Spec) bool { return sp.Guests[name] != nil }) {
			return nil, nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s; %v", name, remediation.ListBackups.To("to see the guests that have volumes"))
		}
	}
	return specs, guests, nil
}

// planBackupTests adds the tests for the guests of a Spec to p, and returns them. Without guests, it takes all that have data.
func (s *Service) planBackupTests(ctx context.Context, sp *spec.Spec, guests []string, req *controllerv1.TestVolumesRequest, p *homelabv1.Plan) (tests []reconcile.BackupTest, _ error) {
	w, err := s.Fleet.Observe(ctx, sp, fleet.PlanOptions{}, true)
	if err != nil {
		return nil, err
	}

	st := s.Fleet.Assess(sp, w)
	for _, g := range st.Guests {
		if len(guests) > 0 && !slices.Contains(guests, g.Name) {
			continue
		}

		t := plan.MakeBackupTest(st, g)
		if len(t.Targets)+len(t.Others) == 0 {
			continue
		}

		tests = append(tests, reconcile.BackupTest{Spec: sp, Guest: g.Name, Accept: req.GetAccept()})
		if t.Step != nil {
			p.Steps = append(p.Steps, t.Step)
		}
		for _, v := range t.Others {
			if v.GetContent() == nil {
				p.Notes = append(p.Notes, blocker.Skipped(v.GetName()+" is not tested: "+v.GetReason()).Note(g.Name, g.Want.Host))
			}
		}
		for _, v := range g.Record.BackupTest.Volumes {
			if req.GetAccept() && v.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED {
				text := v.GetName() + " is accepted, although " + v.GetReason() + "; the last good backup may then be pruned"
				p.Notes = append(p.Notes, blocker.Warning(text).Note(g.Name, g.Want.Host))
			}
		}
	}
	return tests, nil
}
