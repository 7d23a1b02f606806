package agent

import (
	"context"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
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
