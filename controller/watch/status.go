package watch

import (
	"context"
	"maps"
	"path"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/reconcile"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/status"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/spec"
)

// view is the fleet at one moment, as one Spec sees it. Before the first apply, there is one whose Spec has no Complete.
type view struct {
	spec  *specs.Spec
	state fleet.State
	moved records.Workloads

	snapshots store.SnapshotStatus
	newest    status.NewestSnapshot
}

// Status returns the status of the fleet, and publishes it.
func (w *Watcher) Status(ctx context.Context, depth rpc.Depth) (*controllerv1.StatusResponse, error) {
	_, s, err := w.observeStatus(ctx, depth, depth == rpc.ProbeGuests)
	return s, err
}

// Latest returns the status that was published last, or nil before the first check. Nobody may change it.
func (w *Watcher) Latest() *controllerv1.StatusResponse { return w.latest.Load() }

// observeStatus builds and publishes a status. With withApplications, it waits for a check of the applications that is due.
func (w *Watcher) observeStatus(ctx context.Context, depth rpc.Depth, withApplications bool) ([]view, *controllerv1.StatusResponse, error) {
	set, err := w.fleet.Specs(ctx)
	if err != nil {
		return nil, nil, err
	}

	began := w.fleet.Now()
	all := set.Permanent()
	if len(all) == 0 {
		all = []*specs.Spec{set.Default}
	}
	if w.fleet.Observer.HasUncheckedHosts() {
		depth = max(depth, rpc.ObserveHosts)
	}
	views, err := w.observeSpecs(ctx, all, depth)
	if err != nil {
		return nil, nil, err
	}
	if withApplications {
		reading, cancel := context.WithTimeout(ctx, workloadsTimeout)
		w.refreshApplications(reading, views)
		cancel()
	}

	s, err := w.buildStatus(ctx, set, views, began)
	if err != nil {
		return nil, nil, err
	}
	if s.Selftest, err = w.selftestStatus(ctx, set); err != nil {
		return nil, nil, err
	}

	probeGuests := depth == rpc.ProbeGuests
	w.storeOutcomes(ctx, views, probeGuests && problem.LockedRun(s) == 0)
	w.firstSeen.update(s, w.fleet.Now())
	if probeGuests || w.latest.Load() != nil { // before the first check, the guests are unknown
		w.latest.Store(s)
		w.offerViews(views)
		w.hooks.Published()
	}
	return views, s, nil
}

// storeOutcomes stores which drained hosts are back. With ofUpdates, it also stores how updates and reboots have ended.
func (w *Watcher) storeOutcomes(ctx context.Context, views []view, ofUpdates bool) {
	for _, v := range views {
		if v.spec.Complete == nil {
			continue
		}
		err := w.fleet.StoreHostReturns(ctx, v.spec.Complete, v.state)
		if err == nil && ofUpdates {
			err = w.fleet.StoreOutcomes(ctx, v.spec.Complete, v.state)
		}
		if err != nil && ctx.Err() == nil {
			w.fleet.Log.Warn("outcome of maintenance not stored", "error", err)
		}
	}
}

// observeSpecs returns the view of each Spec. It checks them all at once, so that a guest which hangs delays the
// status only once.
func (w *Watcher) observeSpecs(ctx context.Context, all []*specs.Spec, depth rpc.Depth) ([]view, error) {
	probeGuests := depth == rpc.ProbeGuests
	views := make([]view, len(all))
	var g errgroup.Group
	for i, one := range all {
		g.Go(func() (err error) {
			views[i].spec = one
			views[i].state, err = w.fleet.ReadState(ctx, one.Complete, depth)
			if err != nil {
				return err
			}
			if err := w.addSnapshots(ctx, &views[i], probeGuests); err != nil {
				return err
			}
			return w.addWorkloads(ctx, &views[i], probeGuests)
		})
	}
	return views, g.Wait()
}

// buildStatus returns the status of the views. began is when their observation began.
func (w *Watcher) buildStatus(ctx context.Context, set *specs.Set, views []view, began time.Time) (*controllerv1.StatusResponse, error) {
	runs, err := w.activitySince(ctx, began)
	if err != nil {
		return nil, err
	}

	f := w.fleet
	first := views[0].state
	hosts := hostsOf(views)
	facts := status.Facts{
		Fleet: f.Name, Version: w.version, Now: f.Now(), Paused: first.Paused, Run: runs.run, UnlockedRun: runs.unlockedRun,
		Hosts:    fleet.HostStatuses(hosts),
		Busy:     func(guest string) bool { return runs.guests[guest] || f.IsBusy(guest) },
		SetAside: setAsideSpecs(set, first.Guests), Images: first.Images, VerifyMark: f.Verifier(first.Stored),
	}

	for _, v := range views {
		for _, g := range v.spec.Goals {
			if runs.run != 0 && g.Obstacle == "" && g.IsMaintenance() {
				facts.Maintained = g.Operation.Host
			}
		}
		if v.spec.Complete != nil {
			facts.Specs = append(facts.Specs, w.factsOf(set, v, runs))
		}
	}

	resp := status.Of(facts)
	resp.At = oldestObservation(hosts, f.Now())
	for _, h := range resp.GetHosts() {
		h.StorageGrowth = f.Growth.Of(h.GetName())
	}
	return resp, w.hooks.AddFacts(ctx, resp)
}

func (w *Watcher) factsOf(set *specs.Set, v view, runs activity) status.Spec {
	sp := v.spec.Complete
	last := v.snapshots

	s := status.Spec{
		Assessed: w.fleet.Assess(sp, v.state), Seen: fleet.Observed(sp, v.state), Written: v.spec.Written,
		Snapshots: status.Snapshots{At: last.At, Hosts: last.Hosts, Failed: last.Failed, Overdue: w.reconciler.IsSnapshotOverdue(sp, v.state, last), Newest: v.newest},
		State: &controllerv1.SpecState{
			OneOfSeveral: set.HasSeveral() || v.spec.Temporary(), IsDefault: v.spec == set.Default, Later: v.spec != set.All[0], Destroyed: v.spec.Destroyed,
			Recovered: v.spec.Recovered, HealWaits: sp.Heal == spec.HealAuto && !v.spec.MayHeal(), File: path.Base(v.spec.File),
			MissingWorkloads: v.moved.Missing(), Pods: v.state.Pods, Heals: sp.Heal == spec.HealAuto,
			BackupStorage: sp.BackupStorage(), PruningFailure: w.reconciler.PruningFailure(v.spec.ID),
		},
	}

	if sp.K3s != nil {
		s.NewerPatch, s.NextMinor = w.hooks.NewerReleases(sp, s.Assessed.Cluster.Reported)
	}
	if sp.Window != nil {
		s.State.Window = sp.Window.String()
		s.State.WindowStoppedBy = v.state.FailedWindow(sp)
	}

	s.State.FailedGoal = reconcile.FailedGoalStatus(v.spec, v.state.Drained)
	isInterrupted := func(g *goal.Goal) bool { return runs.run == 0 && (runs.unlockedRun == 0 || !g.RestoresVMs) }
	if i := slices.IndexFunc(v.spec.Goals, isInterrupted); i >= 0 {
		s.State.Goal = reconcile.GoalStatus(v.spec.Goals[i], v.state.Paused)
	}
	return s
}

// hostsOf returns the hosts of all views. A host counts as disabled only if no Spec uses it.
func hostsOf(views []view) map[string]fleet.HostState {
	hosts := maps.Clone(views[0].state.Hosts)
	for _, v := range views[1:] {
		for name, h := range v.state.Hosts {
			if known, ok := hosts[name]; !ok || known.State == homelabv1.HostState_HOST_STATE_DISABLED {
				hosts[name] = h
			}
		}
	}
	return hosts
}

// setAsideSpecs returns the Specs that were set aside, and still have VMs.
func setAsideSpecs(set *specs.Set, guests map[string]records.Guest) (all []status.SetAside) {
	for _, one := range set.All {
		aside := status.SetAside{Name: one.Name}
		for _, name := range one.DroppedGuests {
			if rec := guests[name]; one.SetAside && rec.Lifecycle().VM == records.HasVM && set.Owner(name) == one {
				aside.Guests = append(aside.Guests, name)
			}
		}
		if len(aside.Guests) > 0 {
			all = append(all, aside)
		}
	}
	return all
}

// oldestObservation returns the time of the oldest observation among the hosts that answer.
func oldestObservation(hosts map[string]fleet.HostState, now time.Time) *timestamppb.Timestamp {
	at := now
	for _, s := range hosts {
		if fleet.IsReachable(s) && s.ObservedAt.Before(at) {
			at = s.ObservedAt
		}
	}
	return timestamppb.New(at)
}
