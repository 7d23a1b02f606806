package driver

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// client is a Driver in another process, through the driver service.
type client struct {
	service driverv1.DriverServiceClient
}

var _ Full = (*client)(nil)

// fromStatus converts a gRPC status to an error of its kind. A call that was interrupted by the exit of the process, and not by
// its own context, is Unavailable, because its work may have been done.
func fromStatus(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() == nil && status.Code(err) == codes.Canceled {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the driver exited during the call: %s", status.Convert(err).Message())
	}
	return rpc.FromStatus(err)
}

func (c *client) Observe(ctx context.Context, fresh bool) (*driverv1.ObserveResponse, error) {
	seen, err := c.service.Observe(ctx, &driverv1.ObserveRequest{Fresh: fresh})
	return seen, fromStatus(ctx, err)
}

func (c *client) Inspect(ctx context.Context, vmid int32) (*driverv1.InspectResponse, error) {
	seen, err := c.service.Inspect(ctx, &driverv1.InspectRequest{Vmid: vmid})
	return seen, fromStatus(ctx, err)
}

func (c *client) Exec(ctx context.Context, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
	out, err := c.service.Exec(ctx, req)
	return out, fromStatus(ctx, err)
}

func (c *client) Create(ctx context.Context, req *driverv1.CreateRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.Create, report)
}

func (c *client) Update(ctx context.Context, req *driverv1.UpdateRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.Update, report)
}

func (c *client) Start(ctx context.Context, req *driverv1.StartRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.Start, report)
}

func (c *client) Stop(ctx context.Context, req *driverv1.StopRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.Stop, report)
}

func (c *client) Destroy(ctx context.Context, req *driverv1.DestroyRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.Destroy, report)
}

func (c *client) Reset(ctx context.Context, req *driverv1.ResetRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.Reset, report)
}

func (c *client) Adopt(ctx context.Context, req *driverv1.AdoptRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.Adopt, report)
}

func (c *client) Migrate(ctx context.Context, req *driverv1.MigrateRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.Migrate, report)
}

func (c *client) CreateHolder(ctx context.Context, req *driverv1.CreateHolderRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.CreateHolder, report)
}

func (c *client) MoveDisk(ctx context.Context, req *driverv1.MoveDiskRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.MoveDisk, report)
}

func (c *client) Orphans(ctx context.Context) (*driverv1.OrphansResponse, error) {
	seen, err := c.service.Orphans(ctx, &driverv1.OrphansRequest{})
	return seen, fromStatus(ctx, err)
}

func (c *client) Config(ctx context.Context, identity *homelabv1.Identity) ([]byte, error) {
	seen, err := c.service.Config(ctx, &driverv1.ConfigRequest{Identity: identity})
	return seen.GetText(), fromStatus(ctx, err)
}

func (c *client) CreateTemplate(ctx context.Context, req *driverv1.CreateTemplateRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.CreateTemplate, report)
}

func (c *client) Storages(ctx context.Context) ([]*homelabv1.Storage, error) {
	seen, err := c.service.Storages(ctx, &driverv1.StoragesRequest{})
	return seen.GetStorages(), fromStatus(ctx, err)
}

func (c *client) CheckDestroy(ctx context.Context, req *driverv1.CheckDestroyRequest) error {
	_, err := c.service.CheckDestroy(ctx, req)
	return fromStatus(ctx, err)
}

// streamMessage is one message in the response to a mutating call: an event, or finally the VM.
type streamMessage[M any] interface {
	*M
	GetEvent() *homelabv1.Event
	GetVm() *homelabv1.VirtualMachine
}

// followCall begins a mutating call and reports its events until the VM comes.
func followCall[Req, M any, P streamMessage[M]](
	ctx context.Context, req *Req,
	begin func(context.Context, *Req, ...grpc.CallOption) (grpc.ServerStreamingClient[M], error),
	report Report,
) (*homelabv1.VirtualMachine, error) {
	// Without the cancel a stream that is left early would never end.
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := begin(call, req)
	if err != nil {
		return nil, fromStatus(ctx, err)
	}

	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the driver's answer ended without the VM")
		}
		if err != nil {
			return nil, fromStatus(ctx, err)
		}

		if e := P(m).GetEvent(); e != nil {
			report(e)
			continue
		}
		if vm := P(m).GetVm(); vm != nil {
			return vm, nil
		}
	}
}
