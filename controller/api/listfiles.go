package api

import (
	"context"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/specs"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// ListFiles says which backups have a file or folder, in the first Spec that has its volume.
func (s *Service) ListFiles(ctx context.Context, req *controllerv1.ListFilesRequest) (*controllerv1.ListFilesResponse, error) {
	all, err := s.addressedSpecs(ctx)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, specs.ErrNone
	}

	var reason blocker.Reason
	for _, sp := range all {
		w, err := s.Fleet.ReadState(ctx, sp, rpc.ProbeGuests)
		if err != nil {
			return nil, err
		}

		var t *assess.FileTarget
		if t, reason = s.Fleet.Assess(sp, w).FindFileTarget(req.GetTarget()); !reason.Blocks() {
			return s.describeHistory(ctx, sp, t)
		}
	}
	return nil, errdefs.Errorf(errdefs.ErrNotFound, "%v", reason.TextWithFixes())
}

func (s *Service) describeHistory(ctx context.Context, sp *spec.Spec, t *assess.FileTarget) (*controllerv1.ListFilesResponse, error) {
	want, err := s.Fleet.Signer.GuestWant(sp, *t.Guest.Record)
	if err != nil {
		return nil, err
	}
	history, err := s.Fleet.SearchFileLists(ctx, t, want)
	if err != nil {
		return nil, fmt.Errorf("search the file lists on %s: %w", t.Guest.Record.Host, err)
	}

	resp := &controllerv1.ListFilesResponse{History: history, Doubt: t.Doubt}
	for _, b := range t.Archives {
		resp.Backups = append(resp.Backups, &homelabv1.ArchiveTime{Volid: b.Volid(), At: b.GetArchive().GetAt()})
	}
	return resp, nil
}
