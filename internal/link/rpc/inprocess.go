package rpc

import (
	"context"
	"io"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

// InProcessServer is an in-process gRPC server for users who have no certificate and were authenticated
// another way. The role table, the audit log and the limits for viewers apply as for remote
// callers.
type InProcessServer struct {
	grpc     *grpc.Server
	listener *bufconn.Listener
}

// inProcessInfo holds the caller's identity for an in-process connection.
type inProcessInfo struct{ id pki.Identity }

// AuthType implements credentials.AuthInfo.
func (inProcessInfo) AuthType() string { return "inside" }

// inProcessCreds reads the identity that InProcessServer.Client writes at the start of a connection. It can
// trust that identity, because only InProcessServer.Client can reach the server.
type inProcessCreds struct {
	credentials.TransportCredentials
}

// ServerHandshake implements credentials.TransportCredentials.
func (inProcessCreds) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	size := make([]byte, 1)
	if _, err := io.ReadFull(conn, size); err != nil {
		return nil, nil, err
	}
	text := make([]byte, size[0])
	if _, err := io.ReadFull(conn, text); err != nil {
		return nil, nil, err
	}
	parts := strings.Split(string(text), "/")
	if len(parts) != 3 {
		return nil, nil, errdefs.Errorf(errdefs.ErrDenied, "%q is not an identity", text)
	}
	id := pki.Identity{Fleet: parts[0], Role: parts[1], Name: parts[2]}
	return conn, inProcessInfo{id}, id.Check()
}

// NewInProcessServer registers the services and serves them until Close. It ignores cfg.Address and
// cfg.Grace.
func NewInProcessServer(cfg ServerConfig, register ...func(grpc.ServiceRegistrar)) *InProcessServer {
	s := &InProcessServer{grpc: newServer(cfg, inProcessCreds{insecure.NewCredentials()}), listener: bufconn.Listen(writeBufferBytes)}
	for _, r := range register {
		r(s.grpc)
	}
	go func() { _ = s.grpc.Serve(s.listener) }() // ends with Close
	return s
}

// Client returns a connection that makes calls as id. Closing it cancels its calls.
func (s *InProcessServer) Client(id pki.Identity) (*grpc.ClientConn, error) {
	text := id.Fleet + "/" + id.Role + "/" + id.Name
	if len(text) > 255 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "the name is too long: %.80s", id.Name)
	}

	unary := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return FromStatus(next(ctx, method, req, reply, cc, opts...))
	}
	return grpc.NewClient("passthrough:///inside",
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(), grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage), grpc.ForceCodecV2(newCodec())),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := s.listener.DialContext(ctx)
			if err == nil {
				_, err = conn.Write(append([]byte{byte(len(text))}, text...))
			}
			return conn, err
		}),
		grpc.WithChainUnaryInterceptor(unary),
		announceVersion(),
	)
}

// Close stops the server and cancels all calls.
func (s *InProcessServer) Close() { s.grpc.Stop() }
