package api

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/reconcile"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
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
		return errdefs.Errorf(errdefs.ErrInvalid, "name the volumes or guests whose new state you accept")
	}
	specs, names, err := s.findSpecsToTest(ctx, req.GetGuests())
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
	known := map[string]bool{}
	for _, sp := range specs {
		more, err := s.planBackupTests(ctx, sp, names, req.GetAccept(), p, known)
		if err != nil {
			return err
		}
		tests = append(tests, more...)
	}
	for _, name := range names {
		if !known[name] {
			return errdefs.Errorf(errdefs.ErrNotFound, "there is no guest or volume %s; %v", name, remediation.ListBackups.To("to see the volumes and their guests"))
		}
	}
	if err := stream.Send(&controllerv1.TestVolumesResponse{Plan: p}); err != nil || req.GetDryRun() {
		return err
	}

	defer s.Go(func(life context.Context) { _ = s.Watcher.Check(life) }) // it notifies people of a failure
	return s.Reconciler.TestBackups(ctx, tests, func(resp *controllerv1.TestVolumesResponse) {
		_ = stream.Send(resp) // the results are recorded without a caller too
	})
}

// findSpecsToTest returns the Specs that the caller means, and the names with each pool replaced by its guests.
func (s *Service) findSpecsToTest(ctx context.Context, names []string) (specs []*spec.Spec, expanded []string, err error) {
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, one := range set.Permanent() {
		if named := rpc.SpecOf(ctx) == "" || rpc.SpecOf(ctx) == one.Name; named && !one.Destroyed {
			specs = append(specs, one.Complete)
		}
	}
	return specs, set.ExpandPools(names...), nil
}

// planBackupTests adds the tests for the guests of a Spec to p, and returns them. Without names, it takes all guests that have data.
// It adds the names of the Spec's guests and volumes to known.
func (s *Service) planBackupTests(ctx context.Context, sp *spec.Spec, names []string, accept bool, p *homelabv1.Plan, known map[string]bool) (tests []reconcile.BackupTest, _ error) {
	w, err := s.Fleet.Observe(ctx, sp, fleet.PlanOptions{}, true)
	if err != nil {
		return nil, err
	}

	st := s.Fleet.Assess(sp, w)
	for _, g := range st.Guests {
		t := plan.MakeBackupTest(st, g)
		volumes := slices.Concat(t.Targets, t.Others)
		known[g.Name] = true
		named := records.Acceptance{All: slices.Contains(names, g.Name)}
		for _, v := range volumes {
			known[v.GetName()] = true
			if slices.Contains(names, v.GetName()) {
				named.Volumes = append(named.Volumes, v.GetName())
			}
		}
		isWanted := len(names) == 0 || named.All || len(named.Volumes) > 0
		if !isWanted || len(volumes) == 0 {
			continue
		}

		test := reconcile.BackupTest{Spec: sp, Guest: g.Name}
		if accept {
			test.Accept = named
		}
		tests = append(tests, test)
		if t.Step != nil {
			p.Steps = append(p.Steps, t.Step)
		}
		for _, same := range words.GroupUnreadVolumes(t.Others) {
			if v := same.Test; v.GetContent() == nil {
				p.Notes = append(p.Notes, blocker.Skipped("no test of "+human.Enumerate(same.Names)+": "+v.GetReason()).Note(g.Name, g.Want.Host))
			}
		}
		for _, v := range g.Record.BackupTest.Volumes {
			if test.Accept.Covers(v) {
				p.Notes = append(p.Notes, warnOfAcceptance(v, test.Accept).Note(g.Name, g.Want.Host))
			}
		}
	}
	return tests, nil
}

func warnOfAcceptance(v *homelabv1.VolumeTest, a records.Acceptance) blocker.Reason {
	text := v.GetName() + " is accepted, although " + v.GetReason() + "; the last good backup may then be pruned"
	if a.KeepsCount(v) {
		text += "\nlater tests compare the volume with " + human.Files(v.GetContent().GetFiles()) + ", however many it gets"
	}
	return blocker.Warning(text)
}
