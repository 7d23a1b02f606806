package rpc

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/version"
)

// userAgentPrefix precedes the caller's version in the user agent of each call.
const userAgentPrefix = "homelab/"

// announceVersion makes a connection send this program's version.
func announceVersion() grpc.DialOption { return grpc.WithUserAgent(userAgentPrefix + version.String()) }

// callerVersion returns the version that the caller has announced, or "".
func callerVersion(ctx context.Context) string {
	userAgent := strings.Join(metadata.ValueFromIncomingContext(ctx, "user-agent"), " ")
	product, _, _ := strings.Cut(userAgent, " ")
	if announced, ours := strings.CutPrefix(product, userAgentPrefix); ours {
		return announced
	}
	return ""
}

// checkCall refuses a call between programs of different versions, unless the method is frozen.
func checkCall(method, caller, callee string) error {
	frozen := Rules[method].AnyVersion || method == grpc_health_v1.Health_Check_FullMethodName
	switch {
	case frozen, version.Same(caller, callee):
		return nil
	case strings.HasPrefix(method, "/"+controllerv1.ControllerService_ServiceDesc.ServiceName+"/"):
		return CheckClientVersion(caller, callee)
	}

	// A run handles this kind as it handles a host agent that restarts: it observes the host again.
	return errdefs.Errorf(errdefs.ErrUnavailable, "the host agent has version %s, and its caller has %s; %v",
		cmp.Or(callee, "unknown"), cmp.Or(caller, "another one"), remediation.UpgradeHosts.To("to give all hosts one version"))
}

// CheckClientVersion returns ErrRefused unless hlctl and the controller have the same version.
func CheckClientVersion(client, controller string) error {
	if version.Same(client, controller) {
		return nil
	}
	upgrade, install := remediation.ForOtherVersion(controller)
	return errdefs.Errorf(errdefs.ErrRefused, "nothing was done: the controller has version %s, and this hlctl has %s\n  %v\n  %v",
		controller, cmp.Or(client, "an earlier one"), upgrade, install)
}

// CheckCallerVersion is CheckClientVersion for a controller's handler. A frozen method uses it for the parts of its request that
// are not frozen.
func CheckCallerVersion(ctx context.Context) error {
	return CheckClientVersion(callerVersion(ctx), version.String())
}

// VersionedConn refuses the calls that the peer's version rules out, and does not send them. Not every release checks its callers.
type VersionedConn struct {
	Conn grpc.ClientConnInterface
	// PeerVersion is what the peer has last reported. While it is empty, only frozen methods can be called.
	PeerVersion string
}

// Invoke implements grpc.ClientConnInterface.
func (c VersionedConn) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	if err := checkCall(method, version.String(), c.PeerVersion); err != nil {
		return err
	}
	return c.Conn.Invoke(ctx, method, req, reply, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c VersionedConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := checkCall(method, version.String(), c.PeerVersion); err != nil {
		return nil, err
	}
	return c.Conn.NewStream(ctx, desc, method, opts...)
}
