package agent

import (
	"context"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
)

// neighbours has the agent's gossip address and its peers.
type neighbours struct {
	address string // IP:PORT
	peers   func() []gossip.Peer
}

// Handover returns the agent's trust, and the agents and controllers that it knows.
func (s *Service) Handover(ctx context.Context, _ *agentv1.HandoverRequest) (*agentv1.HandoverResponse, error) {
	if s.trust == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this host agent has no trust store")
	}

	roots, err := s.trust.creds.Roots()
	if err != nil {
		return nil, err
	}
	keys, err := gossip.ReadKeys(s.trust.gossipKeys)
	if err != nil {
		return nil, err
	}

	resp := &agentv1.HandoverResponse{
		Trust:  &trustv1.Trust{Roots: roots, Revocations: s.trust.creds.Revocations().PEM(), GossipKeys: keys},
		Gossip: s.neighbours.address, Agents: map[string]string{},
	}
	for _, p := range s.neighbours.peers() {
		if p.Role == pki.RoleAgent && p.Address != "" {
			resp.Agents[p.Name] = p.Address
		}
	}

	known, _ := s.trust.loadControllers() // a damaged list must not prevent a recovery
	for _, c := range known {
		resp.Controllers = append(resp.Controllers, &trustv1.ControllerAddress{Name: c.Name, Address: c.Address})
	}
	for _, p := range s.neighbours.peers() {
		if p.Role == pki.RoleController && p.Alive && gossip.CheckReachable(ctx, p.Address) == nil { // the gossip alone is seconds late
			resp.Listening = append(resp.Listening, p.Address)
		}
	}
	return resp, nil
}
