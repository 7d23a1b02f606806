package k3s

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"google.golang.org/grpc"
)

// portEtcdInner is where etcd itself listens for clients. The well-known portEtcd is proxied to it, because only a port
// that the guest opens itself can be made unreachable.
const portEtcdInner = 2378

// etcdMember is this server's etcd and the proxy of its client port.
type etcdMember struct {
	*embed.Etcd
	stop func()
	end  sync.Once
}

// Close stops etcd and the proxy. It acts only once, because etcd panics when it is closed again.
func (m *etcdMember) Close() {
	m.end.Do(func() {
		m.stop()
		select {
		case <-m.Server.ReadyNotify():
		default: // Close would wait for the quorum that this member never had
			m.Server.HardStop()
		}
		m.Etcd.Close()
	})
}

// wasRemoved reports whether etcd is stopping without Close, which means that the cluster has removed this member.
func (m *etcdMember) wasRemoved() bool {
	select {
	case <-m.Server.StoppingNotify():
		return true
	default:
		return false
	}
}

func innerURL(addr string) []url.URL { return urls(fmt.Sprintf("https://%s:%d", addr, portEtcdInner)) }

// proxyClientPort opens etcd's client port and forwards connections to etcd until stop is called.
func (p *process) proxyClientPort(ctx context.Context) (stop func(), err error) {
	if p.sqlite {
		return func() {}, nil
	}

	ctx, cancel := context.WithCancel(ctx)
	l, err := p.o.Listen(ctx, portEtcd)
	if err != nil {
		cancel()
		return nil, err
	}

	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return // it was closed
			}
			wg.Go(func() { p.proxyConnection(ctx, c) })
		}
	})

	return func() {
		cancel()
		l.Close()
		wg.Wait()
	}, nil
}

func (p *process) proxyConnection(ctx context.Context, c net.Conn) {
	defer c.Close()
	var d net.Dialer
	inner, err := d.DialContext(ctx, "tcp", net.JoinHostPort(p.addr, fmt.Sprint(portEtcdInner)))
	if err != nil {
		return
	}
	defer inner.Close()
	stop := context.AfterFunc(ctx, func() { c.Close(); inner.Close() })
	defer stop()

	done := make(chan struct{}, 2)
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // when one side closes, so does the other
		done <- struct{}{}
	}
	go pass(inner, c)
	go pass(c, inner)
	<-done
	c.Close()
	inner.Close()
	<-done
}

// callGate keeps etcd's database open while a call runs. etcd closes the database when it stops, by itself if the
// member was removed, and does not wait for its calls. A call that then reads, as Status does, panics. On a real system that
// would end k3s; here etcd runs in the process of the whole guest.
type callGate struct {
	server atomic.Pointer[etcdserver.EtcdServer]
}

// startGated starts etcd with a callGate.
func startGated(cfg *embed.Config) (*embed.Etcd, error) {
	var gate callGate
	cfg.GRPCAdditionalServerOptions = []grpc.ServerOption{grpc.ChainUnaryInterceptor(gate.intercept)}
	etcd, err := embed.StartEtcd(cfg)
	if err == nil {
		gate.server.Store(etcd.Server)
	}
	return etcd, err
}

func (g *callGate) intercept(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	server := g.server.Load()
	if server == nil {
		return nil, rpctypes.ErrGRPCStopped
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	returned := make(chan struct{})
	defer close(returned)

	// etcd waits for attached goroutines before it closes the database. Once it is stopping, it attaches none.
	server.GoAttach(func() {
		select {
		case <-server.StoppingNotify():
			cancel(rpctypes.ErrGRPCStopped) // a write would wait for the end of the stop
			<-returned
		case <-returned:
		}
	})
	select {
	case <-server.StoppingNotify():
		return nil, rpctypes.ErrGRPCStopped
	default:
	}

	resp, err := handler(ctx, req)
	if err != nil && errors.Is(context.Cause(ctx), rpctypes.ErrGRPCStopped) {
		err = rpctypes.ErrGRPCStopped
	}
	return resp, err
}
