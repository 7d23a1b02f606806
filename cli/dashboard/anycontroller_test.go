package dashboard

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// fakeConn answers all calls with err, but those for its version while it lives.
type fakeConn struct {
	grpc.ClientConnInterface
	err   error
	gone  bool
	calls int
}

func (c *fakeConn) Invoke(_ context.Context, method string, _, _ any, _ ...grpc.CallOption) error {
	if method == controllerv1.ControllerService_Version_FullMethodName && !c.gone {
		return nil
	}
	c.calls++
	return c.err
}

func TestPagesGoOnWithAnotherController(t *testing.T) {
	unavailable := errdefs.Errorf(errdefs.ErrUnavailable, "no answer")
	first := &fakeConn{err: unavailable}
	second := &fakeConn{}
	next := []*fakeConn{first, second}
	closed := 0
	a := &anyController{connect: func(context.Context) (*client.Controller, error) {
		conn := next[0]
		next = next[1:]
		return &client.Controller{ControllerServiceClient: controllerv1.NewControllerServiceClient(conn), Conn: conn, Close: func() { closed++ }}, nil
	}}
	ask := func() error {
		return a.Invoke(t.Context(), controllerv1.ControllerService_Status_FullMethodName, nil, nil)
	}
	if err := ask(); err == nil || closed != 0 {
		t.Errorf("a controller that says that a host is unavailable was left: %v, %d closed", err, closed)
	}
	first.gone = true
	if err := ask(); err == nil || closed != 1 {
		t.Errorf("a controller that is gone: %v, %d closed", err, closed)
	}
	if err := ask(); err != nil || second.calls != 1 {
		t.Errorf("the other controller: %v, %d calls", err, second.calls)
	}
}
