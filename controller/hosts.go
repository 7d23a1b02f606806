package controller

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/gossip"
	"github.com/homeiac/homelab/internal/pki"
	"github.com/homeiac/homelab/internal/spec"
)

// controllerAlive reports whether the named controller runs: it is this controller, or the gossip lists it and it
// accepts a connection. The gossip alone is seconds late.
func (c *Controller) controllerAlive(ctx context.Context, name string) bool {
	return name == c.cfg.Name || slices.ContainsFunc(c.gossip.Peers(), func(p gossip.Peer) bool {
		return p.Role == pki.RoleController && p.Name == name && p.Alive && fleet.CheckReachable(ctx, p.Address) == nil
	})
}

// silentControllers returns since when the gossip has lost other controllers that did not say goodbye.
func (c *Controller) silentControllers() map[string]*timestamppb.Timestamp {
	silent := map[string]*timestamppb.Timestamp{}
	for _, p := range c.gossip.Peers() {
		if p.Role == pki.RoleController && p.Name != c.cfg.Name && !p.Alive && !p.LeftGracefully {
			silent[p.Name] = stamp(p.Since)
		}
	}
	return silent
}

// storeSeenEvery is how often the time of a host's last answer is stored, if nothing else has changed.
const storeSeenEvery = time.Minute

// spareHosts returns the agents in the gossip that the Spec does not name. It omits removed hosts, which stay in
// the gossip for a while.
func (c *Controller) spareHosts(ctx context.Context, sp *spec.Spec) []fleet.Target {
	var targets []fleet.Target
	removed := c.authority.Removed(ctx)
	for name := range c.Observer.AgentPeers() {
		if (sp == nil || sp.Hosts[name] == nil) && !removed[name] {
			targets = append(targets, fleet.Target{Name: name})
		}
	}
	return targets
}

// targets returns the Spec's hosts and the spare hosts, sorted by name.
func (c *Controller) targets(ctx context.Context, sp *spec.Spec) []fleet.Target {
	targets := c.spareHosts(ctx, sp)
	if sp != nil {
		for _, name := range sp.HostNames() {
			targets = append(targets, fleet.TargetOf(sp.Hosts[name]))
		}
	}
	slices.SortFunc(targets, func(a, b fleet.Target) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	return targets
}

// storeHosts stores the hosts whose state has changed, or whose stored time of the last answer is old.
func (c *Controller) storeHosts(ctx context.Context) error {
	for name, s := range c.Observer.All() {
		if s.LastSeen.IsZero() {
			continue
		}
		h := store.Host{
			Seen: s.LastSeen.UTC(), State: int32(s.State), Since: s.Since.UTC(), Reason: s.Reason,
			Address: s.Address, Version: s.Version, VMIDs: s.VMIDs,
		}
		c.mu.Lock()
		old, known := c.stored[name]
		c.mu.Unlock()
		if known && old.State == h.State && old.Address == h.Address && old.Version == h.Version &&
			slices.Equal(old.VMIDs, h.VMIDs) && h.Seen.Sub(old.Seen) < storeSeenEvery {
			continue
		}
		if err := c.Store.Hosts.Put(ctx, name, h); err != nil {
			return err
		}
		c.mu.Lock()
		c.stored[name] = h
		c.mu.Unlock()
	}
	return nil
}

// forgetRemoved forgets removed hosts that the Spec does not name. No guest of ours belongs there, so their VMIDs
// need not stay reserved.
func (c *Controller) forgetRemoved(ctx context.Context, sp *spec.Spec) error {
	for name := range c.authority.Removed(ctx) {
		if sp != nil && sp.Hosts[name] != nil {
			continue
		}
		c.mu.Lock()
		_, stored := c.stored[name]
		delete(c.stored, name)
		c.mu.Unlock()
		if c.Observer.Forget(name) {
			c.Log.Info("host forgotten: it was removed, and the Spec does not name it", "host", name)
		}
		if !stored {
			continue
		}
		if err := c.Store.Hosts.Forget(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// listTimeout limits the listing of volumes or snapshots on one host, which may start programs there.
const listTimeout = time.Minute

// askAll calls ask for all hosts that answer, in parallel. It returns a note for each host that could not be asked,
// sorted by host. It omits the hosts that the Spec disables.
func (c *Controller) askAll(ctx context.Context, hosts map[string]fleet.HostState, ask func(context.Context, string, agentv1.AgentServiceClient) error) []*homelabv1.Note {
	var mu sync.Mutex
	var unknown []*homelabv1.Note
	var wg sync.WaitGroup
	for host, at := range hosts {
		if at.State == homelabv1.HostState_HOST_STATE_DISABLED {
			continue
		}
		wg.Go(func() {
			err := errdefs.Errorf(errdefs.ErrUnavailable, "host %s: %s", fleet.StateName(at.State), at.Reason)
			if fleet.Answers(at) {
				var client agentv1.AgentServiceClient
				if client, err = c.Agents.Client(host, at.Address); err == nil {
					ctx, cancel := context.WithTimeout(ctx, listTimeout)
					defer cancel()
					err = ask(ctx, host, client)
				}
			}
			if err == nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			unknown = append(unknown, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_SKIPPED, Host: host, Text: err.Error()})
		})
	}
	wg.Wait()
	slices.SortFunc(unknown, func(a, b *homelabv1.Note) int { return cmp.Compare(a.GetHost(), b.GetHost()) })
	return unknown
}
