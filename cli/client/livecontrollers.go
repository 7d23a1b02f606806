package client

import (
	"context"
	"net/netip"
	"sync"
)

// LiveController is a controller of the context that answered.
type LiveController struct {
	Name, Address, Version string
}

// IP returns the controller's IP address.
func (c *LiveController) IP() netip.Addr {
	at, err := netip.ParseAddrPort(c.Address)
	if err != nil {
		return netip.Addr{}
	}
	return at.Addr()
}

// LiveControllers probes all controllers of the context, and returns those that answer, in the configured order.
func (cl *Client) LiveControllers(ctx context.Context) ([]*LiveController, error) {
	c, creds, err := cl.Credentials()
	if err != nil {
		return nil, err
	}

	found := make([]*LiveController, len(c.Controllers))
	var all sync.WaitGroup
	for i, address := range c.Controllers {
		all.Go(func() {
			if got, err := Probe(ctx, creds, address); err == nil {
				found[i] = &LiveController{got.Program.GetName(), address, got.Program.GetVersion()}
				got.Close()
			}
		})
	}
	all.Wait()

	var answered []*LiveController
	for _, f := range found {
		if f != nil {
			answered = append(answered, f)
		}
	}
	return answered, ctx.Err()
}

// ConnectTo opens a connection to one controller.
func (cl *Client) ConnectTo(ctx context.Context, address string) (*Controller, error) {
	_, creds, err := cl.Credentials()
	if err != nil {
		return nil, err
	}
	return Probe(ctx, creds, address)
}
