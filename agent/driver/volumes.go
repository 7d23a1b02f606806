package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// Volumes has further mutating calls that a driver may lack. They are not in Optional, so that a driver which defines all
// of that keeps working.
type Volumes interface {
	// AllowContent adds a content type to those that a storage allows, and removes none. If the storage allows it
	// already, it changes nothing. No such storage: NotFound. A driver with it sets ObserveResponse.allows_content.
	AllowContent(ctx context.Context, req *driverv1.AllowContentRequest, report Report) error
	// TryStorages allocates a small volume for the VM on each storage, and frees it. A storage that creates none is
	// Refused. The VM need not be on this host, and is not changed.
	TryStorages(ctx context.Context, req *driverv1.TryStoragesRequest, report Report) (*homelabv1.VirtualMachine, error)
	// SetCloudInit with eject frees the volume of the VM's cloud-init drive, and leaves the drive empty. Without, it
	// gives such a drive a new volume beside the system disk. The VM may run.
	SetCloudInit(ctx context.Context, req *driverv1.SetCloudInitRequest, report Report) (*homelabv1.VirtualMachine, error)
}

// VolumesOf returns d as Volumes. If d lacks those calls, they answer Unsupported.
func VolumesOf(d Driver) Volumes {
	if v, ok := d.(Volumes); ok {
		return v
	}
	return Unimplemented{}
}

// TryStorages implements Volumes.
func (Unimplemented) TryStorages(context.Context, *driverv1.TryStoragesRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

func (c *client) TryStorages(ctx context.Context, req *driverv1.TryStoragesRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.TryStorages, report)
}

func (s *server) TryStorages(req *driverv1.TryStoragesRequest, stream driverv1.DriverService_TryStoragesServer) error {
	return streamCall(req, stream, VolumesOf(s.driver).TryStorages)
}

// SetCloudInit implements Volumes.
func (Unimplemented) SetCloudInit(context.Context, *driverv1.SetCloudInitRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

func (c *client) SetCloudInit(ctx context.Context, req *driverv1.SetCloudInitRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.SetCloudInit, report)
}

func (s *server) SetCloudInit(req *driverv1.SetCloudInitRequest, stream driverv1.DriverService_SetCloudInitServer) error {
	return streamCall(req, stream, VolumesOf(s.driver).SetCloudInit)
}

// AllowContent implements Volumes.
func (Unimplemented) AllowContent(context.Context, *driverv1.AllowContentRequest, Report) error {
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
	if err := VolumesOf(s.driver).AllowContent(ctx, req, func(e *homelabv1.Event) { resp.Events = append(resp.Events, e) }); err != nil {
		return nil, rpc.ToStatus(err)
	}
	return resp, nil
}
