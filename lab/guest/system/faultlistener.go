package system

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// listenBacklog is how many connections wait to be accepted, as sshd has it.
	listenBacklog = 128
	// loopbackDialTimeout is the timeout for a connection on loopback.
	loopbackDialTimeout = 100 * time.Millisecond
)

// faultListener is a listening port of the guest that a fault can close or make unreachable, unnoticed by the listening program.
type faultListener struct {
	o    *OS
	addr string
	port int

	mu        sync.Mutex
	inner     *net.TCPListener // nil while the port is refused
	accepting int              // goroutines in inner.Accept
	idle      *sync.Cond       // signalled when accepting drops to 0
	conns     map[*faultConn]struct{}
	ready     chan struct{} // closed when inner or the mode changes
	closed    chan struct{}
	once      sync.Once
}

// listenWithFaults listens on an address of the guest.
func (o *OS) listenWithFaults(ctx context.Context, addr string, port int) (net.Listener, error) {
	g := &faultListener{o: o, addr: addr, port: port, conns: map[*faultConn]struct{}{}, ready: make(chan struct{}), closed: make(chan struct{})}
	g.idle = sync.NewCond(&g.mu)
	mode, changed := o.wire.mode(port)
	if mode != WireRefuse {
		if err := g.listen(ctx); err != nil {
			return nil, err
		}
	}
	g.applyMode(mode)
	go g.followPortMode(changed)
	return g, nil
}

func (g *faultListener) listen(ctx context.Context) error {
	l, err := g.o.listenRetry(ctx, g.addr)
	if err != nil {
		return err
	}
	t, ok := l.(*net.TCPListener)
	if !ok {
		return errors.Join(errors.New("no TCP listener"), l.Close())
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-g.closed:
		return t.Close()
	default:
	}
	g.inner = t
	return setBacklog(t, listenBacklog)
}

// setBacklog changes how many connections may wait on a socket that listens already.
func setBacklog(l *net.TCPListener, n int) error {
	raw, err := l.SyscallConn()
	if err != nil {
		return err
	}
	return OnSocket(raw, func(fd int) error { return unix.Listen(fd, n) })
}

// OnSocket calls do with the descriptor of a socket.
func OnSocket(raw syscall.RawConn, do func(fd int) error) error {
	var failed error
	err := raw.Control(func(fd uintptr) { failed = do(int(fd)) })
	return errors.Join(err, failed)
}

// followPortMode applies changes of the port's mode until the listener is closed.
func (g *faultListener) followPortMode(changed <-chan struct{}) {
	for {
		select {
		case <-changed:
		case <-g.closed:
			return
		}
		var mode string
		mode, changed = g.o.wire.mode(g.port)
		g.applyMode(mode)
	}
}

func (g *faultListener) applyMode(mode string) {
	g.mu.Lock()
	inner := g.inner
	if mode == WireRefuse && inner != nil {
		g.inner = nil
		inner.Close()
		for c := range g.conns {
			c.Conn.Close()
		}
	}
	g.mu.Unlock()

	switch {
	case mode == WireRefuse:
	case inner == nil:
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := g.listen(ctx); err != nil {
			g.o.Console("listen again on " + g.addr + ": " + err.Error())
		}
	case mode == WireDrop:
		g.fillBacklog(inner)
	default:
		if err := errors.Join(setBacklog(inner, listenBacklog), inner.SetDeadline(time.Time{})); err != nil {
			g.o.Console("listen again on " + g.addr + ": " + err.Error())
		}
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	close(g.ready)
	g.ready = make(chan struct{})
}

// fillBacklog makes the kernel drop connections: nobody accepts, and no more may wait.
// Those that were made to fill it are closed but keep their places.
func (g *faultListener) fillBacklog(l *net.TCPListener) {
	// An Accept that is under way would make room again.
	if err := errors.Join(l.SetDeadline(time.Unix(1, 0)), setBacklog(l, 0)); err != nil {
		g.o.Console("silence " + g.addr + ": " + err.Error())
		return
	}

	g.mu.Lock()
	for g.accepting > 0 {
		g.idle.Wait()
	}
	g.mu.Unlock()

	for range 2 * listenBacklog {
		c, err := net.DialTimeout("tcp", g.addr, loopbackDialTimeout)
		if err != nil {
			return
		}
		c.Close()
	}
}

// Accept implements net.Listener.
func (g *faultListener) Accept() (net.Conn, error) {
	for {
		g.mu.Lock()
		// Read ready before the mode: a later change of the mode closes ready.
		inner := g.inner
		ready := g.ready
		mode, _ := g.o.wire.mode(g.port)
		take := inner != nil && mode != WireDrop
		if take {
			g.accepting++
		}
		g.mu.Unlock()

		var c net.Conn
		err := os.ErrDeadlineExceeded // as if it had just become unreachable
		if take {
			c, err = inner.Accept()
			g.finishAccept()
		}
		if err == nil {
			return g.wrap(c), nil
		}

		if errors.Is(err, os.ErrDeadlineExceeded) {
			select {
			case <-ready:
				continue
			case <-g.closed:
				return nil, net.ErrClosed
			}
		}
		select {
		case <-g.closed:
			return nil, net.ErrClosed
		default:
		}

		g.mu.Lock()
		same := g.inner == inner
		g.mu.Unlock()
		if same {
			return nil, err
		}
	}
}

func (g *faultListener) finishAccept() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.accepting--
	if g.accepting == 0 {
		g.idle.Broadcast()
	}
}

// Close implements net.Listener.
func (g *faultListener) Close() error {
	var err error
	g.once.Do(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		close(g.closed)
		if g.inner != nil {
			err = g.inner.Close()
		}
	})
	return err
}

// Addr implements net.Listener.
func (g *faultListener) Addr() net.Addr {
	a, err := net.ResolveTCPAddr("tcp", g.addr)
	if err != nil {
		return &net.TCPAddr{Port: g.port}
	}
	return a
}

// faultConn is a connection that blocks while its port is unreachable.
type faultConn struct {
	net.Conn
	g    *faultListener
	done chan struct{}
	once sync.Once
}

func (g *faultListener) wrap(c net.Conn) net.Conn {
	gc := &faultConn{Conn: c, g: g, done: make(chan struct{})}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.conns[gc] = struct{}{}
	return gc
}

// waitUntilReachable waits until the port is no longer unreachable, or the connection is closed on this side.
func (c *faultConn) waitUntilReachable() {
	for {
		mode, changed := c.g.o.wire.mode(c.g.port)
		if mode != WireDrop {
			return
		}
		select {
		case <-changed:
		case <-c.done:
			return
		}
	}
}

// Read implements net.Conn. While the port is unreachable, it does not report the peer's close either.
func (c *faultConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.waitUntilReachable()
	return n, err
}

// Write implements net.Conn.
func (c *faultConn) Write(b []byte) (int, error) {
	c.waitUntilReachable()
	return c.Conn.Write(b)
}

// CloseWrite closes the sending side, as for a TCP connection.
func (c *faultConn) CloseWrite() error {
	if t, ok := c.Conn.(*net.TCPConn); ok {
		return t.CloseWrite()
	}
	return nil
}

// Close implements net.Conn.
func (c *faultConn) Close() error {
	c.once.Do(func() {
		close(c.done)
		c.g.mu.Lock()
		defer c.g.mu.Unlock()
		delete(c.g.conns, c)
	})
	return c.Conn.Close()
}
