package controller

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/controller/fleet"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// The default intervals of the background observation.
const (
	observeEvery = 10 * time.Second // hosts
	checkEvery   = 30 * time.Second // guests from inside, while all are healthy
)

// watch keeps the status and the history of hosts and guests up to date until ctx ends. It also lets the engine
// heal guests, place snippets and take periodic snapshots.
func (c *Controller) watch(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.watchGossip(ctx) })
	g.Go(func() error { return c.watchHosts(ctx) })
	return g.Wait()
}

// watchHosts observes all hosts at each tick. It checks the guests from inside less often, unless a guest is
// unhealthy, the Spec says heal: auto, or the published status shows a run.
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
		if c.Now().Sub(looked) < c.checkEvery && !c.Tracker.AnyUnhealthy() && !heals && c.latest.Load().GetRun() == 0 {
			c.observeInBackground(ctx, nil)
			continue
		}
		looked = c.Now()
		sp, w, err := c.check(ctx)
		if c.remember(ctx, sp, err) && sp != nil {
			heals = sp.Heal == spec.HealAuto
			c.engine.Heal(ctx, sp, w)
			c.engine.PlaceSnippets(ctx, sp, w)
			c.engine.SnapshotIfDue(ctx, sp, w)
		}
	}
}

// check observes all hosts, looks into the guests, and notifies people of problems. The Spec is nil before the first.
func (c *Controller) check(ctx context.Context) (*spec.Spec, fleet.State, error) {
	s, err := c.survey(ctx, true, true)
	if err != nil {
		return nil, fleet.State{}, err
	}
	c.notifier.Looked(ctx, c.Store.Notices, s.status)
	if err := c.SampleStorages(ctx); err != nil && ctx.Err() == nil {
		c.Log.Warn("use of the storages not stored", "error", err)
	}
	c.Observer.ProbeSilentHosts(ctx)
	return s.spec, s.state, nil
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
			asking.Go(func() { c.observeInBackground(ctx, names) })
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

// observeInBackground observes the named hosts, or all hosts if names is nil, and stores what has changed.
func (c *Controller) observeInBackground(ctx context.Context, names []string) {
	sp, err := c.LastSpec(ctx)
	if err == nil {
		c.Observer.Observe(ctx, slices.DeleteFunc(c.targets(ctx, sp), func(t fleet.Target) bool { return names != nil && !slices.Contains(names, t.Name) }))
	}
	if c.remember(ctx, sp, err) && c.hostsChanged() {
		_, _ = c.status(ctx, false, false) // it publishes the change; the next check reports an error
	}
}

// hostsChanged reports whether a host has another state than in the published status.
func (c *Controller) hostsChanged() bool {
	now := c.Observer.All()
	return slices.ContainsFunc(c.latest.Load().GetHosts(), func(h *homelabv1.HostStatus) bool { return now[h.GetName()].State != h.GetState() })
}

// remember stores what an observation has changed, or logs its error. It reports whether the
// observation is usable.
func (c *Controller) remember(ctx context.Context, sp *spec.Spec, observed error) bool {
	err := observed
	if err == nil {
		err = errors.Join(c.forgetRemoved(ctx, sp), c.storeHosts(ctx))
		c.backups.Observed()
	}
	if err != nil && ctx.Err() == nil {
		c.Log.Warn("background observation", "error", err)
	}
	return observed == nil && ctx.Err() == nil
}
