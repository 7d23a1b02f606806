package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func (c *client) BackUp(ctx context.Context, req *driverv1.BackUpRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.BackUp, report)
}

func (s *server) BackUp(req *driverv1.BackUpRequest, stream driverv1.DriverService_BackUpServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).BackUp)
}
