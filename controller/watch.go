package controller

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/internal/spec"
)

// The default intervals of the background observation.
const (
	observeEvery = 10 * time.Second // hosts
	checkEvery   = 30 * time.Second // guests from inside, while all are healthy
)

// watch keeps the status and the history of hosts and guests up to date until ctx ends. It also lets the engine
// heal guests and take periodic snapshots.
func (c *Controller) watch(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.watchGossip(ctx) })
	g.Go(func() error { return c.watchHosts(ctx) })
	return g.Wait()
}

// watchHosts observes all hosts at each tick. It checks the guests from inside less often, unless a guest is
// unhealthy or the Spec says heal: auto.
func (c *Controller) watchHosts(ctx context.Context) error {
	tick := time.NewTicker(c.observeEvery)
	defer tick.Stop()
	var looked time.Time
	heals := false // the Spec says heal: auto
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		looks := c.Now().Sub(looked) >= c.checkEvery || c.Tracker.AnyUnhealthy() || heals
		if looks {
			looked = c.Now()
		}
		sp, w := c.observeInBackground(ctx, nil, looks)
		if w != nil && ctx.Err() == nil {
			if c.notifier != nil {
				c.notifier.Looked(ctx, c.Store.Notices, c.overview(sp, *w), c.Busy)
			}
			heals = sp.Heal == spec.HealAuto
			c.engine.Heal(ctx, sp, *w)
			c.engine.SnapshotIfDue(ctx, sp, *w)
		}
	}
}

// watchGossip observes a host as soon as its agent joins or leaves the gossip. Each observation has its own
// goroutine, so that a slow host does not hide changes of the others.
func (c *Controller) watchGossip(ctx context.Context) error {
	changed := c.gossip.Watch(ctx)
	alive := make(map[string]bool)
	var asking sync.WaitGroup
	defer asking.Wait()
	for {
		if names := c.gossipChanges(alive); len(names) > 0 {
			asking.Go(func() { c.observeInBackground(ctx, names, false) })
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// gossipChanges returns the hosts whose agents have joined or left since the last call. It marks a host whose agent
// has left as silent, until the next observation shows whether the host is still up.
func (c *Controller) gossipChanges(alive map[string]bool) []string {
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

// observeInBackground observes the named hosts, or all hosts if names is nil, and stores what has changed. It
// returns a state only if it has checked the guests.
func (c *Controller) observeInBackground(ctx context.Context, names []string, looks bool) (*spec.Spec, *fleet.State) {
	sp, w, err := c.refresh(ctx, names, looks)
	if err == nil {
		err = c.forgetRemoved(ctx, sp)
	}
	if err == nil {
		err = c.storeHosts(ctx)
	}
	if err != nil && ctx.Err() == nil {
		c.Log.Warn("background observation", "error", err)
	}
	if w != nil && ctx.Err() == nil && (c.metrics != nil || c.mqtt != nil) {
		c.lastCheck.Store(&guestCheck{sp, *w})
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
		w := c.Survey(ctx, sp, mem, c.spareHosts(ctx, sp), true)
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
