package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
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

func (c *client) DeleteArchive(ctx context.Context, req *driverv1.DeleteArchiveRequest, report Report) error {
	resp, err := c.service.DeleteArchive(ctx, req)
	report.replay(resp.GetEvents())
	return fromStatus(ctx, err)
}

func (s *server) DeleteArchive(ctx context.Context, req *driverv1.DeleteArchiveRequest) (*driverv1.DeleteArchiveResponse, error) {
	resp := &driverv1.DeleteArchiveResponse{}
	err := optionalMethods(s.driver).DeleteArchive(ctx, req, func(e *homelabv1.Event) { resp.Events = append(resp.Events, e) })
	return resp, rpc.ToStatus(err)
}
