package guest

import (
	"context"
	"net"

	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/internal/link/sshexec"
)

// Interceptor makes the calls to a guest, so that a test can delay or fail each of them.
type Interceptor interface {
	// Dial opens the TCP connection to sshd.
	Dial(ctx context.Context, network, address string) (net.Conn, error)
	// Run replaces sshexec.Run.
	Run(context.Context, *ssh.Client, sshexec.Command, sshexec.ErrorTexts) (int, error)
	// DialOption is added to each gRPC client that connects through the guest.
	DialOption() grpc.DialOption
}

// TunnelOptions returns the options of a gRPC client that connects from inside the guest.
func (c *Conn) TunnelOptions() []grpc.DialOption {
	tunnel := func(ctx context.Context, address string) (net.Conn, error) {
		return c.DialContext(ctx, "tcp", address)
	}
	options := []grpc.DialOption{grpc.WithNoProxy(), grpc.WithContextDialer(tunnel)}
	if c.interceptor != nil {
		options = append(options, c.interceptor.DialOption())
	}
	return options
}
