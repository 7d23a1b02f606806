package driver

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	protoreflect "google.golang.org/protobuf/reflect/protoreflect"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
)

// server is a Driver behind the driver service, in the plugin process. A report
// that cannot be sent is dropped: the caller has gone, and the context says so.
type server struct {
	driverv1.UnimplementedDriverServiceServer
	driver Driver
}

func (s *server) Observe(ctx context.Context, req *driverv1.ObserveRequest) (*driverv1.ObserveResponse, error) {
	seen, err := s.driver.Observe(ctx, req.GetFresh())
	return seen, rpc.ToStatus(err)
}

func (s *server) Inspect(ctx context.Context, req *driverv1.InspectRequest) (*driverv1.InspectResponse, error) {
	seen, err := s.driver.Inspect(ctx, req.GetVmid())
	return seen, rpc.ToStatus(err)
}

func (s *server) Exec(ctx context.Context, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
	out, err := s.driver.Exec(ctx, req)
	return out, rpc.ToStatus(err)
}

func (s *server) Create(req *driverv1.CreateRequest, stream driverv1.DriverService_CreateServer) error {
	return streamCall(req, stream, s.driver.Create)
}

func (s *server) Update(req *driverv1.UpdateRequest, stream driverv1.DriverService_UpdateServer) error {
	return streamCall(req, stream, s.driver.Update)
}

func (s *server) Start(req *driverv1.StartRequest, stream driverv1.DriverService_StartServer) error {
	return streamCall(req, stream, s.driver.Start)
}

func (s *server) Stop(req *driverv1.StopRequest, stream driverv1.DriverService_StopServer) error {
	return streamCall(req, stream, s.driver.Stop)
}

func (s *server) Destroy(req *driverv1.DestroyRequest, stream driverv1.DriverService_DestroyServer) error {
	return streamCall(req, stream, s.driver.Destroy)
}

func (s *server) Reset(req *driverv1.ResetRequest, stream driverv1.DriverService_ResetServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).Reset)
}

func (s *server) Adopt(req *driverv1.AdoptRequest, stream driverv1.DriverService_AdoptServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).Adopt)
}

func (s *server) Migrate(req *driverv1.MigrateRequest, stream driverv1.DriverService_MigrateServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).Migrate)
}

func (s *server) CreateHolder(req *driverv1.CreateHolderRequest, stream driverv1.DriverService_CreateHolderServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).CreateHolder)
}

func (s *server) MoveDisk(req *driverv1.MoveDiskRequest, stream driverv1.DriverService_MoveDiskServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).MoveDisk)
}

func (s *server) Orphans(ctx context.Context, _ *driverv1.OrphansRequest) (*driverv1.OrphansResponse, error) {
	seen, err := optionalMethods(s.driver).Orphans(ctx)
	return seen, rpc.ToStatus(err)
}

func (s *server) Config(ctx context.Context, req *driverv1.ConfigRequest) (*driverv1.ConfigResponse, error) {
	text, err := optionalMethods(s.driver).Config(ctx, req.GetIdentity())
	return &driverv1.ConfigResponse{Text: text}, rpc.ToStatus(err)
}

func (s *server) CreateTemplate(req *driverv1.CreateTemplateRequest, stream driverv1.DriverService_CreateTemplateServer) error {
	return streamCall(req, stream, optionalMethods(s.driver).CreateTemplate)
}

func (s *server) Storages(ctx context.Context, _ *driverv1.StoragesRequest) (*driverv1.StoragesResponse, error) {
	storages, err := optionalMethods(s.driver).Storages(ctx)
	return &driverv1.StoragesResponse{Storages: storages}, rpc.ToStatus(err)
}

func (s *server) CheckDestroy(ctx context.Context, req *driverv1.CheckDestroyRequest) (*driverv1.CheckDestroyResponse, error) {
	if err := optionalMethods(s.driver).CheckDestroy(ctx, req); err != nil {
		return nil, rpc.ToStatus(err)
	}
	return &driverv1.CheckDestroyResponse{}, nil
}

// streamCall runs a mutating call, and sends its events and then the VM. Each response of such a call has the fields event and vm.
func streamCall[Req, M any, P interface {
	streamMessage[M]
	proto.Message
}](req *Req, stream grpc.ServerStreamingServer[M], call func(context.Context, *Req, Report) (*homelabv1.VirtualMachine, error)) error {
	send := func(field protoreflect.Name, value proto.Message) error {
		response := P(new(M))
		m := response.ProtoReflect()
		proto.Merge(m.Mutable(m.Descriptor().Fields().ByName(field)).Message().Interface(), value)
		return stream.Send(response)
	}

	vm, err := call(stream.Context(), req, func(e *homelabv1.Event) { _ = send("event", e) })
	if err != nil {
		return rpc.ToStatus(err)
	}
	return send("vm", vm)
}
