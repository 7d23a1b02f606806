package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func (c *client) CopyTemplate(ctx context.Context, req *driverv1.CopyTemplateRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.CopyTemplate, report)
}

func (s *server) CopyTemplate(req *driverv1.CopyTemplateRequest, stream driverv1.DriverService_CopyTemplateServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).CopyTemplate)
}
