package dashboard

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// failoverController is a connection that fails over between controllers. When its controller stops answering, the next
// call connects again, because pages may stay open longer than a controller runs.
type failoverController struct {
	connect func(context.Context) (*client.Controller, error)
	access  accessGuard // learns the result of each call
	mu      sync.Mutex
	conn    *client.Controller // nil after the controller was lost
}

func (a *failoverController) current(ctx context.Context) (*client.Controller, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.conn != nil {
		return a.conn, nil
	}
	found, err := a.connect(ctx)
	a.access.record(err)
	if err == nil {
		a.conn = found
	}
	return found, err
}

func (a *failoverController) open(ctx context.Context) error {
	_, err := a.current(ctx)
	return err
}

// dropIfUnreachable drops the connection if the controller no longer answers, and returns err. ErrUnavailable alone does not
// prove that, because a controller also returns it about hosts. Dropping a working connection would stop the runs
// that it started.
func (a *failoverController) dropIfUnreachable(c *client.Controller, err error) error {
	a.access.record(err)
	if !errors.Is(err, errdefs.ErrUnavailable) {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), client.ProbeTimeout)
	defer cancel()
	_, gone := c.Version(ctx, &controllerv1.VersionRequest{})
	a.access.record(gone)
	if gone == nil {
		return err
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	if a.conn == c {
		a.conn = nil
		c.Close()
	}
	return err
}

func (a *failoverController) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.conn != nil {
		a.conn.Close()
		a.conn = nil
	}
}

// Invoke implements grpc.ClientConnInterface.
func (a *failoverController) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	c, err := a.current(ctx)
	if err != nil {
		return err
	}
	return a.dropIfUnreachable(c, c.Conn.Invoke(ctx, method, args, reply, opts...))
}

// NewStream implements grpc.ClientConnInterface.
func (a *failoverController) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	c, err := a.current(ctx)
	if err != nil {
		return nil, err
	}
	stream, err := c.Conn.NewStream(ctx, desc, method, opts...)
	return stream, a.dropIfUnreachable(c, err)
}
