package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func (c *client) AttachArchive(ctx context.Context, req *driverv1.AttachArchiveRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.AttachArchive, report)
}

func (s *server) AttachArchive(req *driverv1.AttachArchiveRequest, stream driverv1.DriverService_AttachArchiveServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).AttachArchive)
}

func (c *client) DetachArchive(ctx context.Context, req *driverv1.DetachArchiveRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.DetachArchive, report)
}

func (s *server) DetachArchive(req *driverv1.DetachArchiveRequest, stream driverv1.DriverService_DetachArchiveServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).DetachArchive)
}
