package rpc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"runtime/debug"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/tracing"
)

// maxHeader limits the headers of one call, in bytes. Ours have a few hundred. gRPC would accept 16
// MiB from anybody.
const maxHeader = 16 << 10

// defaultGrace is how long open calls can continue after the server was told to stop.
const defaultGrace = 5 * time.Second

// ServerConfig is the configuration of a server.
type ServerConfig struct {
	// Address is IP:PORT; port 0 takes any, see Server.Addr.
	Address string
	// Credentials are those of this process. Callers must have certificates of the same CA and
	// fleet.
	Credentials *Credentials
	// Allow says which roles can call which methods.
	Allow Allow
	// Grace is how long open calls can continue after Run's context has ended; 0 is 5 s. Then they
	// are canceled.
	Grace time.Duration
	// Audit records the calls of audited methods; nil records none.
	Audit *Auditor
	// Log gets a line for each call, but never its contents; nil is slog.Default().
	Log *slog.Logger
}

// Server is a listening gRPC server.
type Server struct {
	listener net.Listener
	grpc     *grpc.Server
	grace    time.Duration
}

// Listen opens the address and registers the services. Run serves them. The address is open from
// now on, so others can learn it before Run. Listen returns ErrInvalid for a method in the table
// that no service has.
func Listen(ctx context.Context, cfg ServerConfig, register ...func(grpc.ServiceRegistrar)) (*Server, error) {
	if cfg.Credentials == nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "listen on %s: no credentials, but TLS is required", cfg.Address)
	}
	if cfg.Log == nil {
		cfg.Log = slog.Default()
	}
	if cfg.Grace == 0 {
		cfg.Grace = defaultGrace
	}
	s := &Server{grpc: newServer(cfg, newServerCreds(cfg.Credentials)), grace: cfg.Grace}
	grpc_health_v1.RegisterHealthServer(s.grpc, health.NewServer())
	for _, r := range register {
		r(s.grpc)
	}
	if names := cfg.Allow.unknown(s.grpc.GetServiceInfo()); len(names) > 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "listen on %s: allowed but not served: %s", cfg.Address, strings.Join(names, ", "))
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", cfg.Address)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", cfg.Address, err)
	}
	s.listener = l
	return s, nil
}

// newServer makes a server with the rules that hold for all callers.
func newServer(cfg ServerConfig, creds credentials.TransportCredentials) *grpc.Server {
	unary, stream := Authorize(cfg.Allow, cfg.Credentials)
	door := &tapAuthorizer{table: cfg.Allow, creds: cfg.Credentials, log: cfg.Log, audit: cfg.Audit}
	opts := append(append(MapServerErrors(cfg.Log), SanitizeReplies()...),
		grpc.Creds(creds),
		grpc.ConnectionTimeout(connectTimeout),
		// This detects callers that are gone, and frees what they held.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 5 * time.Second, Timeout: 5 * time.Second}),
		// This is half of Dial's interval, so that its pings never count as abuse.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.InitialWindowSize(window), grpc.InitialConnWindowSize(window),
		grpc.ReadBufferSize(bufferBytes), grpc.WriteBufferSize(bufferBytes),
		grpc.MaxRecvMsgSize(maxMessage), grpc.MaxSendMsgSize(maxMessage), grpc.ForceServerCodecV2(newCodec()),
		grpc.MaxHeaderListSize(maxHeader), grpc.InTapHandle(door.handle),
		grpc.ChainUnaryInterceptor(unary), grpc.ChainStreamInterceptor(stream),
	)
	if cfg.Audit != nil {
		unary, stream := cfg.Audit.interceptors()
		opts = append(opts, grpc.ChainUnaryInterceptor(unary), grpc.ChainStreamInterceptor(stream))
	}
	opts = append(opts, tracing.ServerOptions()...)
	unary, stream = viewerInterceptors()
	opts = append(opts, grpc.ChainUnaryInterceptor(unary), grpc.ChainStreamInterceptor(stream))
	return grpc.NewServer(opts...)
}

// Addr returns the address that it listens on.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Close closes the address. It is for servers whose Run was never called.
func (s *Server) Close() error { return s.listener.Close() }

// Run serves until ctx ends. Open calls can then finish within the grace period. After that, their
// contexts end. Run returns nil when ctx has ended.
func (s *Server) Run(ctx context.Context) error {
	done := make(chan error, 1)
	go func() { done <- s.grpc.Serve(s.listener) }()
	select {
	case err := <-done:
		return fmt.Errorf("serve on %s: %w", s.Addr(), err)
	case <-ctx.Done():
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.grpc.GracefulStop()
	}()
	timer := time.NewTimer(s.grace)
	defer timer.Stop()
	select {
	case <-stopped:
	case <-timer.C:
		s.grpc.Stop()
	}
	// The server can stop before it served anybody, when a daemon ends right after its start.
	if err := <-done; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return fmt.Errorf("serve on %s: %w", s.Addr(), err)
	}
	return nil
}

// MapServerErrors returns options that turn the errors of handlers into gRPC codes with their text,
// and panics into Internal, with the stack in the log. They also log each call without its
// contents. Listen uses them already. They are for other servers, such as driver plugins.
func MapServerErrors(log *slog.Logger) []grpc.ServerOption {
	unary := func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (reply any, err error) {
		start := time.Now()
		defer func() {
			if p := recover(); p != nil {
				reply, err = nil, logPanic(ctx, log, info.FullMethod, p)
			}
			logServed(ctx, log, info.FullMethod, start, err)
			err = ToStatus(err)
		}()
		return next(ctx, req)
	}
	stream := func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
		start, ctx := time.Now(), ss.Context()
		defer func() {
			if p := recover(); p != nil {
				err = logPanic(ctx, log, info.FullMethod, p)
			}
			logServed(ctx, log, info.FullMethod, start, err)
			err = ToStatus(err)
		}()
		return next(srv, ss)
	}
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(unary), grpc.ChainStreamInterceptor(stream)}
}

// logPanic logs where the panic was. The caller learns only that there was one. The value of a
// panic can contain parts of the request, unless it is the runtime's.
func logPanic(ctx context.Context, log *slog.Logger, method string, value any) error {
	cause := fmt.Sprintf("a value of type %T", value)
	var re runtime.Error
	if err, ok := value.(error); ok && errors.As(err, &re) {
		cause = re.Error()
	}
	log.ErrorContext(ctx, "panic in a call", "method", method, "cause", cause, "stack", string(debug.Stack()))
	return status.Errorf(codes.Internal, "%s: internal error; the log of the called process has details", shortName(method))
}

func logServed(ctx context.Context, log *slog.Logger, method string, start time.Time, err error) {
	if method == grpc_health_v1.Health_Check_FullMethodName {
		return
	}
	level := slog.LevelDebug
	if err != nil && !errors.Is(err, context.Canceled) {
		level = slog.LevelInfo
	}
	id, _ := PeerIdentity(ctx) // unknown is empty
	log.LogAttrs(ctx, level, "served", slog.String("method", method), slog.String("peer", id.Name),
		slog.String("role", id.Role), slog.Duration("duration", time.Since(start)), slog.String("kind", kindName(err)))
}

// kindName returns the kind of an error for logs. They do not contain the text, which can quote the
// request.
func kindName(err error) string {
	switch k := errdefs.KindOf(err); {
	case err == nil:
		return "ok"
	case k != "":
		return string(k)
	case errors.Is(err, context.Canceled):
		return "canceled"
	case errors.Is(err, context.DeadlineExceeded):
		return "deadline"
	}
	return "unknown"
}
