package dashboard

import (
	"context"
	"testing"

	"google.golang.org/grpc"

	"github.com/homeiac/homelab/cli/client"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// fakeConn answers all calls with err. Version calls succeed until gone is set.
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

func TestDashboardFailsOverToAnotherController(t *testing.T) {
	unavailable := errdefs.Errorf(errdefs.ErrUnavailable, "no answer")
	first := &fakeConn{err: unavailable}
	second := &fakeConn{}
	next := []*fakeConn{first, second}
	closed := 0
	a := &failoverController{connect: func(context.Context) (*client.Controller, error) {
		conn := next[0]
		next = next[1:]
		return &client.Controller{ControllerServiceClient: controllerv1.NewControllerServiceClient(conn), Conn: conn, Close: func() { closed++ }}, nil
	}}
	ask := func() error {
		return a.Invoke(t.Context(), controllerv1.ControllerService_Status_FullMethodName, nil, nil)
	}

	if ask() == nil {
		t.Error("the call succeeded, want the error about the host")
	}
	if closed != 0 {
		t.Errorf("closed connections while the controller answers = %v, want 0", closed)
	}

	first.gone = true
	if ask() == nil {
		t.Error("the call to a controller that is gone succeeded, want an error")
	}
	if closed != 1 {
		t.Errorf("closed connections = %v, want 1", closed)
	}

	if err := ask(); err != nil {
		t.Fatalf("call to the other controller: %v", err)
	}
	if second.calls != 1 {
		t.Errorf("calls to the other controller = %v, want 1", second.calls)
	}
}
