package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// ArchiveLister is a driver that can read the backups of VMs.
type ArchiveLister interface {
	// ListArchives lists the backups of some VMs on a storage. It answers before ctx ends, with as much as it has read.
	ListArchives(ctx context.Context, req *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error)
}

// ListArchives calls d.ListArchives. It returns Unsupported if d is not an ArchiveLister.
func ListArchives(ctx context.Context, d Driver, req *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error) {
	if lister, ok := d.(ArchiveLister); ok {
		return lister.ListArchives(ctx, req)
	}
	return nil, errUnsupported
}

func (c *client) ListArchives(ctx context.Context, req *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error) {
	resp, err := c.service.ListArchives(ctx, req)
	return resp, fromStatus(ctx, err)
}

func (s *server) ListArchives(ctx context.Context, req *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error) {
	resp, err := ListArchives(ctx, s.driver, req)
	return resp, rpc.ToStatus(err)
}
