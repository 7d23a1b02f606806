package k3s

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"runtime/debug"
	"sync"

	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
)

// portEtcdInner is where etcd itself listens for clients. What everybody knows is
// portEtcd, which leads there: only a port that the guest opens itself can be made
// silent.
const portEtcdInner = 2378

// member is this server's etcd with the way to it.
type member struct {
	*embed.Etcd
	stop func()
	end  sync.Once
}

// Close ends both, once: etcd panics when it is closed again.
func (m *member) Close() {
	m.end.Do(func() {
		m.stop()
		m.Etcd.Close()
	})
}

// removed says that etcd stops, though nobody closed it: the cluster has put this member out.
func (m *member) removed() bool {
	select {
	case <-m.Server.StoppingNotify():
		return true
	default:
		return false
	}
}

func innerURL(addr string) []url.URL { return urls(fmt.Sprintf("https://%s:%d", addr, portEtcdInner)) }

// lead opens etcd's client port and leads connections to etcd until stop is called.
func (p *process) lead(ctx context.Context) (stop func(), err error) {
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
			wg.Go(func() { p.leadOne(ctx, c) })
		}
	})
	return func() {
		cancel()
		l.Close()
		wg.Wait()
	}, nil
}

func (p *process) leadOne(ctx context.Context, c net.Conn) {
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
		_, _ = io.Copy(to, from) // either side's end is the other's
		done <- struct{}{}
	}
	go pass(inner, c)
	go pass(c, inner)
	<-done
	c.Close()
	inner.Close()
	<-done
}

// containPanic fails a call in which etcd panics. In life that would end k3s; here etcd runs in the
// process of the whole guest.
func containPanic(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (resp any, err error) {
	defer func() {
		if v := recover(); v != nil {
			fmt.Fprintf(os.Stderr, "etcd panicked: %v\n%s", v, debug.Stack())
			err = grpcstatus.Error(codes.Unavailable, "etcdserver: server stopped")
		}
	}()
	return handler(ctx, req)
}
