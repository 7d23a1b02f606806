package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

func (c *client) ListArchives(ctx context.Context, req *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error) {
	resp, err := c.service.ListArchives(ctx, req)
	return resp, fromStatus(ctx, err)
}

func (s *server) ListArchives(ctx context.Context, req *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error) {
	resp, err := optionalMethods(s.driver).ListArchives(ctx, req)
	return resp, rpc.ToStatus(err)
}
