package api

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// acceptWorkload accepts the present number of Ready pods of the workload NAMESPACE/NAME as normal.
func (s *Service) acceptWorkload(ctx context.Context, path string) (*controllerv1.ResumeResponse, error) {
	owner, err := s.specMissingWorkload(ctx, path)
	if err != nil {
		return nil, err
	}
	_, err = s.Fleet.Store.Workloads.Change(ctx, owner.ID, func(all records.Workloads) records.Workloads { return all.Accept(path) })
	if err != nil {
		return nil, err
	}
	return &controllerv1.ResumeResponse{Text: "The current number of Ready pods of " + path + " now counts as normal. Later drains protect those pods."}, nil
}

// specMissingWorkload returns the one Spec whose cluster lacks a workload.
func (s *Service) specMissingWorkload(ctx context.Context, path string) (found *specs.Spec, err error) {
	set, err := s.Fleet.Specs(ctx)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, one := range set.All {
		if named := rpc.SpecOf(ctx); named != "" && named != one.Name {
			continue
		}
		moved, err := s.Fleet.Store.Workloads.Get(ctx, one.ID)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(moved, func(w records.Workload) bool { return w.Path() == path }) {
			found = one
			names = append(names, one.Name)
		}
	}

	switch {
	case found == nil:
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "homelab is not waiting for a workload named %s; %v", path, remediation.Status.To("to see the workloads that have not recovered"))
	case len(names) > 1:
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the Specs %s each wait for a workload %s; choose one with --spec", human.Enumerate(names), path)
	}
	return found, nil
}
