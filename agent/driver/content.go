package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/rpc"
)

// ContentAllower is a driver that sets ObserveResponse.allows_content. Its method is not in Optional, because a driver
// that has all of Optional must keep satisfying it.
type ContentAllower interface {
	// AllowContent adds a content type to those that a storage allows, and removes none. If the storage allows it
	// already, it changes nothing. No such storage: NotFound.
	AllowContent(ctx context.Context, req *driverv1.AllowContentRequest, report Report) error
}

// AllowContent calls that method of a driver, or returns Unsupported.
func AllowContent(ctx context.Context, d Driver, req *driverv1.AllowContentRequest, report Report) error {
	if allower, ok := d.(ContentAllower); ok {
		return allower.AllowContent(ctx, req, report)
	}
	return errUnsupported
}

func (c *client) AllowContent(ctx context.Context, req *driverv1.AllowContentRequest, report Report) error {
	resp, err := c.service.AllowContent(ctx, req)
	for _, e := range resp.GetEvents() {
		report(e)
	}
	return fromStatus(ctx, err)
}

func (s *server) AllowContent(ctx context.Context, req *driverv1.AllowContentRequest) (*driverv1.AllowContentResponse, error) {
	resp := &driverv1.AllowContentResponse{}
	if err := AllowContent(ctx, s.driver, req, func(e *homelabv1.Event) { resp.Events = append(resp.Events, e) }); err != nil {
		return nil, rpc.ToStatus(err)
	}
	return resp, nil
}
