package controller

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/status"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
)

// controllerAlive reports whether the named controller runs: it is this controller, or the gossip lists it and it
// accepts a connection. The gossip alone is seconds late.
func (c *Controller) controllerAlive(ctx context.Context, name string) bool {
	return name == c.cfg.Name || slices.ContainsFunc(c.gossip.Peers(), func(p gossip.Peer) bool {
		return p.Role == pki.RoleController && p.Name == name && p.Alive && fleet.CheckReachable(ctx, p.Address) == nil
	})
}

// unreachableControllers returns since when each other controller has been unreachable in the gossip, unless it left cleanly.
func (c *Controller) unreachableControllers() map[string]*timestamppb.Timestamp {
	unreachable := map[string]*timestamppb.Timestamp{}
	for _, p := range c.gossip.Peers() {
		if p.Role == pki.RoleController && p.Name != c.cfg.Name && !p.Alive && !p.LeftGracefully {
			unreachable[p.Name] = status.Timestamp(p.Since)
		}
	}
	return unreachable
}
