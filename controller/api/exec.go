package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/specs"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

// Exec runs one command in a guest, through the agent of its host.
func (s *Service) Exec(req *controllerv1.ExecRequest, stream controllerv1.ControllerService_ExecServer) error {
	ctx, end := context.WithCancel(stream.Context())
	defer end()
	defer context.AfterFunc(s.Life, end)()

	if len(req.GetArgv()) == 0 {
		return errdefs.Errorf(errdefs.ErrInvalid, "no command; %v", remediation.InGuest(req.GetGuest(), "give it after --", "CMD"))
	}
	want, host, client, err := s.guestAgent(ctx, req.GetGuest())
	if err != nil {
		return err
	}

	from, err := client.Exec(ctx, &agentv1.ExecRequest{Want: want, Argv: req.GetArgv(), Stdin: req.GetStdin()})
	if err != nil {
		return s.explainUnreachable(ctx, host, req.GetGuest(), err)
	}

	for {
		part, err := from.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return s.explainUnreachable(ctx, host, req.GetGuest(), err)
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
func (s *Service) guestAgent(ctx context.Context, name string) (*homelabv1.GuestWant, string, agentv1.AgentServiceClient, error) {
	chosen, err := s.Fleet.ChooseSpec(ctx, name)
	if err != nil {
		return nil, "", nil, err
	}
	sp := chosen.Complete
	if sp == nil {
		return nil, "", nil, specs.ErrNone
	}
	if sp.Guests[name] == nil {
		return nil, "", nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no guest %s in the Spec (there are %s); %v",
			name, strings.Join(sp.GuestNames(), ", "), remediation.Guests.See())
	}

	guests, err := s.Fleet.Store.Guests.All(ctx)
	if err != nil {
		return nil, "", nil, err
	}
	rec, ok := guests[name]
	if !ok || rec.UUID == "" {
		// The store may have been lost. The mark on the VM still identifies the guest.
		w, err := s.Fleet.ReadState(ctx, sp, rpc.ProbeGuests)
		if err != nil {
			return nil, "", nil, err
		}
		if rec, ok = w.Guests[name]; !ok || rec.UUID == "" {
			return nil, "", nil, s.addSpecToError(ctx, sp, errdefs.Errorf(errdefs.ErrNotFound, "guest %s does not exist yet; %v", name, remediation.Apply.To("to create it")))
		}
	}

	want, err := s.Fleet.Signer.GuestWant(sp, rec)
	if err != nil {
		return nil, "", nil, err
	}

	address := s.Fleet.AddressOf(rec.Host)
	if address == "" {
		return nil, "", nil, errdefs.Errorf(errdefs.ErrUnavailable, "host %s of guest %s was never seen; %v", rec.Host, name, remediation.Hosts.See())
	}
	client, err := s.Fleet.Agents.Client(rec.Host, address)
	if err != nil {
		return nil, "", nil, fmt.Errorf("guest %s on %s: %w", name, rec.Host, err)
	}
	return want, rec.Host, client, nil
}

// explainUnreachable replaces gRPC's error, which has only an address, with the host's name and its problem. It
// returns an error from the agent itself unchanged.
func (s *Service) explainUnreachable(ctx context.Context, host, guest string, err error) error {
	if !errors.Is(err, errdefs.ErrUnavailable) || ctx.Err() != nil {
		return err
	}
	address := s.Fleet.AddressOf(host)
	switch gossip.StateOf(fleet.CheckReachable(ctx, address)) {
	case gossip.Unreachable:
		return errdefs.Errorf(errdefs.ErrUnavailable, "cannot connect to guest %s, because %s is unreachable (no response from %s); %v", guest, host, address, remediation.Hosts.See())
	case gossip.AgentGone:
		return errdefs.Errorf(errdefs.ErrUnavailable, "guest %s on %s: %s refuses the connection; %v", guest, host, address, remediation.CheckAgent)
	}
	return err
}
