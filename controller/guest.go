package controller

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/gossip"
	"github.com/homeiac/homelab/internal/k3s"
)

// guestAgent is a guest as it is to be found, and the agent of its host.
func (c *Controller) guestAgent(ctx context.Context, name string) (*homelabv1.GuestWant, string, agentv1.AgentServiceClient, error) {
	sp, err := c.LastSpec(ctx)
	if err != nil {
		return nil, "", nil, err
	}
	if sp == nil {
		return nil, "", nil, errdefs.Errorf(errdefs.ErrNotFound, "no Spec was applied yet; start with: hlctl apply -f homelab.yaml")
	}
	if sp.Guests[name] == nil {
		return nil, "", nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s in the Spec (there are %s); see: hlctl guests", name, strings.Join(sp.GuestNames(), ", "))
	}
	guests, err := c.Store.Guests.All(ctx)
	if err != nil {
		return nil, "", nil, err
	}
	rec, ok := guests[name]
	if !ok || rec.UUID == "" {
		// The store may have been lost; the mark on the VM tells.
		w, err := c.present(ctx, sp, true, true)
		if err != nil {
			return nil, "", nil, err
		}
		if rec, ok = w.Guests[name]; !ok || rec.UUID == "" {
			return nil, "", nil, errdefs.Errorf(errdefs.ErrNotFound, "guest %s does not exist yet; to create it: hlctl apply", name)
		}
	}
	want, err := c.Signer.GuestWant(sp, rec)
	if err != nil {
		return nil, "", nil, err
	}
	address := c.AddressOf(rec.Host)
	if address == "" {
		return nil, "", nil, errdefs.Errorf(errdefs.ErrUnavailable, "host %s of guest %s was never seen; see: hlctl hosts", rec.Host, name)
	}
	client, err := c.Agents.Client(rec.Host, address)
	if err != nil {
		return nil, "", nil, fmt.Errorf("guest %s on %s: %w", name, rec.Host, err)
	}
	return want, rec.Host, client, nil
}

// unreached says which host it is that a call did not reach, and what is wrong with it: of gRPC's
// text people learn an address and no more. What the agent itself answered stays as it is.
func (c *Controller) unreached(ctx context.Context, host, guest string, err error) error {
	if !errors.Is(err, errdefs.ErrUnavailable) || ctx.Err() != nil {
		return err
	}
	address := c.AddressOf(host)
	switch gossip.StateOf(fleet.CheckReachable(ctx, address)) {
	case gossip.Silent:
		return errdefs.Errorf(errdefs.ErrUnavailable, "guest %s on %s: host silent: nothing answers at %s; see: hlctl hosts", guest, host, address)
	case gossip.AgentGone:
		return errdefs.Errorf(errdefs.ErrUnavailable, "guest %s on %s: %s refuses the connection; on the host: systemctl status hl-agent", guest, host, address)
	}
	return err
}

// endpointURL is the address of the cluster's VIP or load balancer; the API's
// port is added where none is given.
func endpointURL(endpoint string) string {
	if _, err := netip.ParseAddr(endpoint); err == nil {
		return "https://" + net.JoinHostPort(endpoint, strconv.Itoa(k3s.APIPort))
	}
	if _, _, err := net.SplitHostPort(endpoint); err == nil {
		return "https://" + endpoint
	}
	return "https://" + net.JoinHostPort(endpoint, strconv.Itoa(k3s.APIPort))
}
