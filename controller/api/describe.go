package api

import (
	"context"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// DescribeHost returns a host's versions, and the recent logs of homelab's daemons there.
func (s *Service) DescribeHost(ctx context.Context, req *controllerv1.DescribeHostRequest) (*controllerv1.DescribeHostResponse, error) {
	host := s.Fleet.Observer.All()[req.GetHost()]
	if !fleet.IsReachable(host) {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the host is unreachable")
	}
	client, err := s.Fleet.Agents.Client(req.GetHost(), host.Address)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	resp, err := client.DescribeHost(ctx, &agentv1.DescribeHostRequest{})
	return &controllerv1.DescribeHostResponse{Parts: resp.GetParts()}, err
}
