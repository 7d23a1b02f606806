package years

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// lan is the network in memory. TLS, gRPC and the roles above it are the real ones.
type lan struct {
	keepalive time.Duration

	mu      sync.Mutex
	sockets map[string]*socket
	silent  map[string]int // by address: how many reasons it has not to answer
}

// socket listens at an address.
type socket struct {
	*bufconn.Listener
	address net.Addr
	clients map[*clientConn]bool // guarded by the lan
}

func (s *socket) Addr() net.Addr { return s.address }

type clientConn struct {
	net.Conn
	forget func()
}

func (c *clientConn) Close() error {
	c.forget()
	return c.Conn.Close()
}

func newLAN(keepalive time.Duration) *lan {
	return &lan{keepalive: keepalive, sockets: map[string]*socket{}, silent: map[string]int{}}
}

func (n *lan) Keepalive() time.Duration { return n.keepalive }

func (n *lan) Listen(_ context.Context, address string) (net.Listener, error) {
	s := &socket{Listener: bufconn.Listen(32 << 10), address: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)), clients: map[*clientConn]bool{}}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.sockets[address] = s
	return s, nil
}

func (n *lan) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	s := n.sockets[address]
	isSilent := n.silent[address] > 0
	n.mu.Unlock()

	switch {
	case isSilent:
		return nil, awaitTimeout(ctx)
	case s == nil:
		return nil, syscall.ECONNREFUSED
	}
	raw, err := s.DialContext(ctx)
	if err != nil {
		return nil, syscall.ECONNREFUSED
	}

	conn := &clientConn{Conn: raw}
	conn.forget = func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(s.clients, conn)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s.clients[conn] = true
	return conn, nil
}

// awaitTimeout is a connection attempt that gets no answer. gRPC repeats such attempts for ever, so they are paced like an idle
// loop. The check whether a host is reachable has a shorter timeout, and is no loop.
func awaitTimeout(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	if timeout := time.Until(deadline); timeout > 2*time.Second {
		<-sleep.AfterIdle(timeout)
	}
	<-ctx.Done()
	return ctx.Err()
}

// silence breaks the connections to an address, and lets new ones time out until restore is called.
func (n *lan) silence(address string) (restore func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silent[address]++
	if s := n.sockets[address]; s != nil {
		for conn := range s.clients {
			_ = conn.Conn.Close()
		}
		clear(s.clients)
	}

	return sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.silent[address]--
	})
}
