package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

func (c *client) TryStorages(ctx context.Context, req *driverv1.TryStoragesRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.TryStorages, report)
}

func (s *server) TryStorages(req *driverv1.TryStoragesRequest, stream driverv1.DriverService_TryStoragesServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).TryStorages)
}

func (c *client) SetCloudInit(ctx context.Context, req *driverv1.SetCloudInitRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.SetCloudInit, report)
}

func (s *server) SetCloudInit(req *driverv1.SetCloudInitRequest, stream driverv1.DriverService_SetCloudInitServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).SetCloudInit)
}

func (c *client) AllowContent(ctx context.Context, req *driverv1.AllowContentRequest, report Report) error {
	resp, err := c.service.AllowContent(ctx, req)
	report.replay(resp.GetEvents())
	return fromStatus(ctx, err)
}

func (s *server) AllowContent(ctx context.Context, req *driverv1.AllowContentRequest) (*driverv1.AllowContentResponse, error) {
	resp := &driverv1.AllowContentResponse{}
	if err := optionalMethods(s.driver).AllowContent(ctx, req, func(e *homelabv1.Event) { resp.Events = append(resp.Events, e) }); err != nil {
		return nil, rpc.ToStatus(err)
	}
	return resp, nil
}
