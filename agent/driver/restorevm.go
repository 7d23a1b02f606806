package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

func (c *client) RestoreArchive(ctx context.Context, req *driverv1.RestoreArchiveRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.RestoreArchive, report)
}

func (s *server) RestoreArchive(req *driverv1.RestoreArchiveRequest, stream driverv1.DriverService_RestoreArchiveServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).RestoreArchive)
}

func (c *client) ChangeArchive(ctx context.Context, req *driverv1.ChangeArchiveRequest) error {
	_, err := c.service.ChangeArchive(ctx, req)
	return fromStatus(ctx, err)
}

func (s *server) ChangeArchive(ctx context.Context, req *driverv1.ChangeArchiveRequest) (*driverv1.ChangeArchiveResponse, error) {
	return &driverv1.ChangeArchiveResponse{}, rpc.ToStatus(optionalMethods(s.driver).ChangeArchive(ctx, req))
}

func (c *client) DiscardRestore(ctx context.Context, req *driverv1.DiscardRestoreRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.DiscardRestore, report)
}

func (s *server) DiscardRestore(req *driverv1.DiscardRestoreRequest, stream driverv1.DriverService_DiscardRestoreServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).DiscardRestore)
}
