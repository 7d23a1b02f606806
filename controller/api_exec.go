package controller

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/gossip"
)

// Exec runs one command in a guest, through the agent of its host.
func (s *service) Exec(req *controllerv1.ExecRequest, stream controllerv1.ControllerService_ExecServer) error {
	ctx, end := context.WithCancel(stream.Context())
	defer end()
	defer context.AfterFunc(s.c.life, end)()
	if len(req.GetArgv()) == 0 {
		return errdefs.Errorf(errdefs.ErrInvalid, "no command; give it after --: hlctl exec %s -- CMD", req.GetGuest())
	}
	want, host, client, err := s.c.guestAgent(ctx, req.GetGuest())
	if err != nil {
		return err
	}
	from, err := client.Exec(ctx, &agentv1.ExecRequest{Want: want, Argv: req.GetArgv(), Stdin: req.GetStdin()})
	if err != nil {
		return s.c.explainUnreachable(ctx, host, req.GetGuest(), err)
	}
	for {
		part, err := from.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return s.c.explainUnreachable(ctx, host, req.GetGuest(), err)
		}
		out := new(controllerv1.ExecResponse)
		switch p := part.GetPart().(type) {
		case *agentv1.ExecResponse_Stdout:
			out.Part = &controllerv1.ExecResponse_Stdout{Stdout: p.Stdout}
		case *agentv1.ExecResponse_Stderr:
			out.Part = &controllerv1.ExecResponse_Stderr{Stderr: p.Stderr}
		case *agentv1.ExecResponse_Exit:
			out.Part = &controllerv1.ExecResponse_Exit{Exit: p.Exit}
		}
		if err := stream.Send(out); err != nil {
			return err
		}
	}
}

// guestAgent returns the identity and settings of a guest, its host, and a client for that host's agent.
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
		// The store may have been lost. The mark on the VM still identifies the guest.
		w, err := c.fleetState(ctx, sp, true, true)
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

// explainUnreachable replaces gRPC's error, which has only an address, with the host's name and its problem. It
// returns an error from the agent itself unchanged.
func (c *Controller) explainUnreachable(ctx context.Context, host, guest string, err error) error {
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
