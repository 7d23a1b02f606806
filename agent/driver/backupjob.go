package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

func (c *client) SetBackupJob(ctx context.Context, req *driverv1.SetBackupJobRequest, report Report) error {
	resp, err := c.service.SetBackupJob(ctx, req)
	report.replay(resp.GetEvents())
	return fromStatus(ctx, err)
}

func (s *server) SetBackupJob(ctx context.Context, req *driverv1.SetBackupJobRequest) (*driverv1.SetBackupJobResponse, error) {
	resp := &driverv1.SetBackupJobResponse{}
	err := optionalMethods(s.driver).SetBackupJob(ctx, req, func(e *homelabv1.Event) { resp.Events = append(resp.Events, e) })
	return resp, rpc.ToStatus(err)
}
