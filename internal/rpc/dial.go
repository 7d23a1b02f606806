// Package rpc makes and serves the calls between the processes of a fleet. It uses mutual TLS, a
// table of the roles that can call each method (roles.go), and errors that keep their kind (package
// errdefs) over the wire. Package pki makes and checks the certificates.
//
// The table is checked before a byte of a message is read, and again before the handler runs. It
// also says which calls are audited: those that change something or reveal a secret. An audited
// call is recorded before its handler runs. A call that cannot be recorded is refused.
//
// A viewer gets only the first line of each text. The other lines can contain the end of a guest's
// log.
//
// Both sides check the list of revoked certificates in each handshake and for each call. When a new
// list arrives, open connections of revoked certificates are closed.
package rpc

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/tracing"
)

const (
	// connectTimeout limits one attempt to connect, including the TLS handshake.
	connectTimeout = 3 * time.Second
	// maxMessage limits the size of one message, in bytes. A plan for ten thousand guests is larger
	// than gRPC's 4 MiB.
	maxMessage = 64 << 20
	// window is how many bytes of a stream can be in flight. Image files use the same connections
	// as all other calls. With gRPC's 64 KiB, they would wait for an answer after each message. The
	// buffers hold a few TLS records.
	window      = 4 << 20
	bufferBytes = 128 << 10
	// defaultKeepaliveTimeout is how long a peer can leave a ping unanswered while a call is open.
	defaultKeepaliveTimeout = 5 * time.Second
)

// Target says which peer to call, and how.
type Target struct {
	// Address is IP:PORT.
	Address string
	// Role is the role that the peer's certificate must have.
	Role string
	// Name is the name that it must have; empty accepts any name.
	Name string
	// Credentials are those of this process.
	Credentials *Credentials
	// ReadMethods are the full names of the methods that change nothing. Unary ones are repeated a
	// few times while the answer is Unavailable. No other call is ever repeated here.
	ReadMethods []string
	// KeepaliveTimeout is how long the peer can be silent while calls are open; 0 is 5 s. Then
	// these calls fail with ErrUnavailable. gRPC's own keepalive cannot go below 10 s.
	KeepaliveTimeout time.Duration
	// Log gets a line for each call, but never its contents; nil is slog.Default().
	Log *slog.Logger
}

// Dial prepares calls to one peer. It connects at the first call, and again after a loss. Calls
// return ErrUnavailable when nobody answers, and ErrDenied when one of the two certificates is not
// accepted. Each call needs a deadline. Close the connection when done.
func Dial(t Target) (*grpc.ClientConn, error) {
	switch {
	case t.Credentials == nil:
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "dial %s: no credentials, but TLS is required", t.Address)
	case t.Role == "":
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "dial %s: the role to expect is not given", t.Address)
	}
	if _, _, err := net.SplitHostPort(t.Address); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "dial %s: %w", t.Address, err)
	}
	if t.KeepaliveTimeout == 0 {
		t.KeepaliveTimeout = defaultKeepaliveTimeout
	}
	if t.Log == nil {
		t.Log = slog.Default()
	}
	c := &client{target: t, lastError: new(lastError)}
	c.conns = &openConns{open: make(map[net.Conn]struct{}), onDialError: func() { c.lastError.set(nil) }}
	conn, err := grpc.NewClient("passthrough:///"+t.Address, append(tracing.DialOptions(),
		grpc.WithTransportCredentials(newClientCreds(t.Credentials, t.Role, t.Name, c.lastError)),
		grpc.WithNoProxy(),
		grpc.WithContextDialer(c.conns.dial),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second},
			MinConnectTimeout: connectTimeout,
		}),
		// This detects a dead peer while no call is open. The pinger does it during calls.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second, PermitWithoutStream: true}),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
		grpc.WithReadBufferSize(bufferBytes), grpc.WithWriteBufferSize(bufferBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage), grpc.ForceCodecV2(newCodec())),
		grpc.WithChainUnaryInterceptor(c.unary),
		grpc.WithChainStreamInterceptor(c.stream),
		// The service configuration could come from DNS otherwise.
		grpc.WithDisableServiceConfig(),
		// Only client.unary repeats calls. gRPC's transparent retries are safe, but then readers
		// would have to know about them.
		grpc.WithDisableRetry(),
	)...)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "dial %s: %w", t.Address, err)
	}
	c.pinger = &pinger{
		timeout: t.KeepaliveTimeout,
		ping: func(ctx context.Context) error {
			var reply grpc_health_v1.HealthCheckResponse
			return conn.Invoke(ctx, grpc_health_v1.Health_Check_FullMethodName, new(grpc_health_v1.HealthCheckRequest), &reply)
		},
		onTimeout: func() {
			c.lastError.set(errdefs.Errorf(errdefs.ErrUnavailable, "%s has not answered for %s", c.peerName(), t.KeepaliveTimeout))
			c.conns.closeAll()
		},
	}
	return conn, nil
}

// openConns are the open TCP connections of one Dial. They can be closed when the peer is silent:
// gRPC then ends their calls and connects again.
type openConns struct {
	mu   sync.Mutex
	open map[net.Conn]struct{}
	// onDialError runs when a connection attempt fails. The error of the last handshake is outdated
	// then.
	onDialError func()
}

func (l *openConns) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		l.onDialError()
		return nil, err
	}
	tracked := &openConn{Conn: conn, of: l}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[tracked] = struct{}{}
	return tracked, nil
}

func (l *openConns) closeAll() {
	l.mu.Lock()
	var all []net.Conn
	for c := range l.open {
		all = append(all, c)
	}
	l.mu.Unlock()
	for _, c := range all {
		_ = c.Close()
	}
}

type openConn struct {
	net.Conn
	of *openConns
}

func (l *openConn) Close() error {
	l.of.mu.Lock()
	delete(l.of.open, l)
	l.of.mu.Unlock()
	return l.Conn.Close()
}

// pinger pings the peer while calls are open. A host without power does not reset its connections.
// Without pings, a stream to it would only look idle, until TCP gives up.
type pinger struct {
	timeout   time.Duration
	ping      func(context.Context) error
	onTimeout func()

	mu      sync.Mutex
	calls   int
	running bool
}

// callStarted registers a call. The function that it returns ends it.
func (p *pinger) callStarted() (leave func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls++
	if !p.running {
		p.running = true
		go p.run()
	}
	return sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.calls--
	})
}

// run pings while calls are open. It waits before the first ping, so that short calls cost only a
// sleeping goroutine.
func (p *pinger) run() {
	for {
		time.Sleep(p.timeout / 5)
		p.mu.Lock()
		if p.calls == 0 {
			p.running = false
			p.mu.Unlock()
			return
		}
		p.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), p.timeout)
		// Any answer proves that the peer is alive, even an error.
		silent := p.ping(ctx) != nil && ctx.Err() != nil
		cancel()
		if silent {
			p.onTimeout()
		}
	}
}
