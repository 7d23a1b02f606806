package agent

import (
	"context"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// ListArchives lists the backups of VMs on one of the host's storages.
func (s *Service) ListArchives(ctx context.Context, req *agentv1.ListArchivesRequest) (*agentv1.ListArchivesResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	resp, err := s.driver.ListArchives(ctx, &driverv1.ListArchivesRequest{Storage: req.GetStorage(), Vmids: req.GetVmids(), NewestOfAll: req.GetNewestOfAll()})
	if err != nil {
		return nil, err
	}

	// After the listing, the ARP table has the storage's server.
	neighbours := &homelabv1.HostInspection{}
	if len(resp.GetArchives()) == 0 || s.host.AddNeighbours(ctx, neighbours) != nil {
		neighbours = nil // the controller then uses its observations
	}
	return &agentv1.ListArchivesResponse{Archives: resp.GetArchives(), ArchivedVmids: resp.GetArchivedVmids(), Failure: resp.GetFailure(), Neighbours: neighbours}, nil
}

// ProtectArchive protects the backup of a VM from pruning, or ends that protection.
func (s *Service) ProtectArchive(ctx context.Context, req *agentv1.ProtectArchiveRequest) (*agentv1.ProtectArchiveResponse, error) {
	if err := checkFields(req); err != nil {
		return nil, err
	}
	if why := s.whyPaused(); why != "" {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "host %s is paused: %s", s.name, why)
	}

	protect := &driverv1.ProtectArchiveRequest{Archive: req.GetArchive(), Protected: req.GetProtected()}
	return &agentv1.ProtectArchiveResponse{}, s.driver.ProtectArchive(ctx, protect)
}
