package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
)

// endpointTimeout is how long hlctl waits for the user's own load balancer.
const endpointTimeout = 2 * time.Second

// checkEndpoint warns if nothing answers at the HOST:PORT of the user's own load balancer. It connects from this machine,
// because kubectl does. endpoint is empty if the Spec has none.
func checkEndpoint(ctx context.Context, term *terminal.Terminal, endpoint string) {
	if endpoint == "" {
		return
	}

	dialer := net.Dialer{Timeout: endpointTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", endpoint)
	switch {
	case err == nil:
		_ = conn.Close()
	case ctx.Err() == nil:
		fmt.Fprintln(term.ErrOut, term.Wrap(endpointWarning(endpoint, err), 2))
	}
}

// endpointWarning explains a failed connection. Only a refusal proves that nothing listens.
func endpointWarning(endpoint string, err error) string {
	var netErr net.Error
	finding := fmt.Sprintf("this machine cannot reach k3s.endpoint %s (%v)", endpoint, err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		finding = "nothing answers at k3s.endpoint " + endpoint
	case errors.As(err, &netErr) && netErr.Timeout():
		finding = fmt.Sprintf("k3s.endpoint %s did not answer this machine within %v, so kubectl may not work", endpoint, endpointTimeout)
	}

	vip, _, _ := net.SplitHostPort(endpoint)
	if net.ParseIP(vip) == nil {
		vip = "ADDRESS"
	}
	return "warning: " + finding + ".\n" +
		"In this form, the endpoint is a load balancer that you provide. For a virtual IP that homelab provides, write:\n" +
		"k3s: {endpoint: {vip: " + vip + "}}"
}
