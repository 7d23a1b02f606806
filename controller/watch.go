package controller

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/spec"
)

// seenEvery is how old a remembered last sight of a host that answers may be.
const seenEvery = time.Minute

// watch keeps the status and the history of hosts and guests fresh until ctx ends.
// It changes nothing, but begins runs where the Spec lets the controller heal.
func (c *Controller) watch(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.watchGossip(ctx) })
	g.Go(func() error { return c.watchHosts(ctx) })
	return g.Wait()
}

// watchHosts asks all hosts in turns, and looks into the guests now and then: more
// often while something is wrong with one, or when the controller is to heal it.
func (c *Controller) watchHosts(ctx context.Context) error {
	tick := time.NewTicker(c.pace.watch)
	defer tick.Stop()
	var looked time.Time
	healer, backups := &healer{c: c}, &backups{c: c}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		looks := c.Now().Sub(looked) >= c.pace.look || c.Tracker.AnyUnhealthy() || healer.on
		if looks {
			looked = c.Now()
		}
		sp, w := c.background(ctx, nil, looks)
		if w != nil && ctx.Err() == nil {
			if c.notifier != nil {
				c.notifier.Looked(ctx, c.Store.Notices, c.overview(sp, *w), c.Busy)
			}
			healer.heal(ctx, sp, *w)
			backups.take(ctx, sp, *w)
		}
	}
}

// watchGossip asks the hosts whose agents come and go, at once and beside all
// else: a host that is slow to answer must not keep others from being noticed.
func (c *Controller) watchGossip(ctx context.Context) error {
	changed := c.gossip.Watch(ctx)
	alive := make(map[string]bool)
	var asking sync.WaitGroup
	defer asking.Wait()
	for {
		if names := c.gossipNews(alive); len(names) > 0 {
			asking.Go(func() { c.background(ctx, names, false) })
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// gossipNews are the hosts whose agents came or went since the last call. Those
// that went are silent from now on; whether the host still lives is asked after.
func (c *Controller) gossipNews(alive map[string]bool) []string {
	var names []string
	for name, p := range c.Observer.AgentPeers() {
		if was, known := alive[name]; known && was == p.Alive {
			continue
		}
		alive[name] = p.Alive
		names = append(names, name)
		if !p.Alive {
			c.Observer.MarkLost(name, p)
		}
	}
	slices.Sort(names)
	return names
}

// background observes the named hosts, or all with none named, and remembers
// what changed. It returns the Spec and the world when it was looked into guests.
func (c *Controller) background(ctx context.Context, names []string, looks bool) (*spec.Spec, *fleet.State) {
	sp, w, err := c.refresh(ctx, names, looks)
	if err == nil {
		err = c.forgetRemoved(ctx, sp)
	}
	if err == nil {
		err = c.rememberHosts(ctx)
	}
	if err != nil && ctx.Err() == nil {
		c.Log.Warn("background observation", "error", err)
	}
	if w != nil && ctx.Err() == nil && (c.metrics != nil || c.mqtt != nil) {
		c.looked.Store(&look{sp, *w})
	}
	c.mqtt.Refresh()
	return sp, w
}

func (c *Controller) refresh(ctx context.Context, names []string, looks bool) (*spec.Spec, *fleet.State, error) {
	sp, err := c.LastSpec(ctx)
	if err != nil {
		return nil, nil, err
	}
	if looks && sp != nil {
		mem, err := c.Stored(ctx)
		if err != nil {
			return nil, nil, err
		}
		w := c.Survey(ctx, sp, mem, c.spare(ctx, sp), true)
		return sp, &w, nil
	}
	var targets []fleet.Target
	for _, t := range c.targets(ctx, sp) {
		if names == nil || slices.Contains(names, t.Name) {
			targets = append(targets, t)
		}
	}
	c.Observer.Observe(ctx, targets)
	return sp, nil, nil
}

// spare are the agents in the gossip that the Spec does not name. Those that were
// removed stay in the gossip for a while and are not.
func (c *Controller) spare(ctx context.Context, sp *spec.Spec) []fleet.Target {
	var targets []fleet.Target
	removed := c.authority.Removed(ctx)
	for name := range c.Observer.AgentPeers() {
		if (sp == nil || sp.Hosts[name] == nil) && !removed[name] {
			targets = append(targets, fleet.Target{Name: name})
		}
	}
	return targets
}

// targets are the Spec's hosts and the spare ones, by name.
func (c *Controller) targets(ctx context.Context, sp *spec.Spec) []fleet.Target {
	targets := c.spare(ctx, sp)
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

// rememberHosts writes down hosts whose state changed, or whose last sight is old.
func (c *Controller) rememberHosts(ctx context.Context) error {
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
			slices.Equal(old.VMIDs, h.VMIDs) && h.Seen.Sub(old.Seen) < seenEvery {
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
