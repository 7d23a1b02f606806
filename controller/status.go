package controller

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// status returns the status of the fleet. With fresh, it observes the hosts now. With looks, it also checks the
// guests from inside.
func (c *Controller) status(ctx context.Context, fresh, looks bool) (*controllerv1.StatusResponse, error) {
	sp, err := c.LastSpec(ctx)
	if err != nil {
		return nil, err
	}
	run, err := c.currentRun(ctx)
	if err != nil {
		return nil, err
	}
	paused, err := c.PauseReason(ctx)
	if err != nil {
		return nil, err
	}
	ending, err := c.authority.Ending(ctx)
	if err != nil {
		return nil, err
	}
	resp := &controllerv1.StatusResponse{Run: run, Paused: paused, Ending: ending}
	fresh = fresh || c.Observer.HasUncheckedHosts()
	if sp == nil {
		// Before the first Spec there are only the agents in the gossip.
		targets := c.targets(ctx, nil)
		hosts := c.Observer.Cached(ctx, targets)
		if fresh {
			hosts = c.Observer.Observe(ctx, targets)
		}
		resp.Hosts, resp.At = hostStatuses(hosts), oldestObservation(hosts, c.Now())
		images, err := c.Store.Images.All(ctx)
		if err != nil {
			return nil, err
		}
		resp.Images = c.imageStatuses(nil, fleet.State{Hosts: hosts, Stored: fleet.Stored{Images: images}})
		return resp, nil
	}
	w, err := c.fleetState(ctx, sp, fresh, looks)
	if err != nil {
		return nil, err
	}
	resp.Fleet, resp.Spec = c.Name, sp.Name
	resp.Hosts, resp.At = hostStatuses(w.Hosts), oldestObservation(w.Hosts, c.Now())
	c.addDrains(sp, w, resp.GetHosts())
	st := c.Assess(sp, w)
	resp.Guests, resp.Cluster = guestStatuses(st, w), c.clusterStatus(st, w)
	for _, g := range st.Dropped() {
		s := guestStatus(g, w.Guests[g.Name])
		s.Dropped = true
		resp.Dropped = append(resp.Dropped, s)
	}
	if err := c.addSnapshots(ctx, sp, w, resp.GetCluster()); err != nil {
		return nil, err
	}
	resp.Images = c.imageStatuses(sp, w)
	resp.Kept = st.KeptDisks()
	return resp, nil
}

// guestCheck is the state of the fleet at one check of the guests.
type guestCheck struct {
	sp    *spec.Spec
	state fleet.State
}

// overview returns the part of the status that w provides: hosts, guests and the cluster.
func (c *Controller) overview(sp *spec.Spec, w fleet.State) *controllerv1.StatusResponse {
	st := c.Assess(sp, w)
	s := &controllerv1.StatusResponse{Paused: w.Paused, Hosts: hostStatuses(w.Hosts), Guests: guestStatuses(st, w), Cluster: c.clusterStatus(st, w)}
	c.addDrains(sp, w, s.GetHosts())
	return s
}

// cachedOverview returns the overview without calling an agent: the last known state of the hosts, and guests and
// cluster as of the last check. It returns nil before the first check.
func (c *Controller) cachedOverview() *controllerv1.StatusResponse {
	last := c.lastCheck.Load()
	if last == nil {
		return nil
	}
	sp, w := last.sp, last.state
	var targets []fleet.Target
	for _, name := range sp.HostNames() {
		targets = append(targets, fleet.TargetOf(sp.Hosts[name]))
	}
	w.Hosts = c.Observer.Cached(c.life, targets)
	return c.overview(sp, w)
}

// currentRun returns the run in progress at any controller, or 0.
func (c *Controller) currentRun(ctx context.Context) (int64, error) {
	_, held, err := c.Store.RunLock.Holder(ctx)
	if err != nil || !held {
		return 0, err
	}
	latest, err := c.Store.Runs.Latest(ctx, 1)
	if err != nil || len(latest) == 0 || latest[0].GetState() != store.StateRunning {
		return 0, err
	}
	return latest[0].GetRun(), nil
}

// fleetState returns the state of the fleet. With fresh, it observes the hosts now. With looks, it also checks the
// guests from inside.
func (c *Controller) fleetState(ctx context.Context, sp *spec.Spec, fresh, looks bool) (fleet.State, error) {
	mem, err := c.Stored(ctx)
	if err != nil {
		return fleet.State{}, err
	}
	if looks {
		return c.Survey(ctx, sp, mem, c.spareHosts(ctx, sp), true), ctx.Err()
	}
	targets := c.targets(ctx, sp)
	w := fleet.State{Stored: mem}
	if fresh {
		w.Hosts = c.Observer.Observe(ctx, targets)
	} else {
		w.Hosts = c.Observer.Cached(ctx, targets)
	}
	return w, ctx.Err()
}

func stamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}
