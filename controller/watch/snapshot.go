package watch

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/status"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/snapshot"
)

// snapshotListTimeout keeps a slow host from delaying the status. Its agent finishes the verification for the next check.
const snapshotListTimeout = 2 * time.Second

// addSnapshots adds the status of the Spec's snapshots to a view. With ask, it asks the hosts that got the last snapshot what
// they have now. Otherwise, and if they do not answer, their last answer counts.
func (w *Watcher) addSnapshots(ctx context.Context, v *view, ask bool) error {
	last, err := w.fleet.Store.Snapshots.Get(ctx, v.spec.ID)
	v.snapshots = last.Of(v.state.Cluster)
	if err != nil || v.snapshots.Name == "" || v.spec.Complete == nil {
		return err
	}

	if ask {
		v.newest = w.findNewestSnapshot(ctx, v)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if known := w.newest[v.spec.ID]; v.newest.Snapshot == nil && known.after == last.Name {
		v.newest = known.NewestSnapshot
	}
	w.newest[v.spec.ID] = knownSnapshot{NewestSnapshot: v.newest, after: last.Name}
	return nil
}

// knownSnapshot is an answer of the hosts. after is the name of the last snapshot that was taken before it.
type knownSnapshot struct {
	status.NewestSnapshot
	after string
}

// findNewestSnapshot returns the cluster's newest snapshot. A snapshot is unusable only if all its hosts have answered.
func (w *Watcher) findNewestSnapshot(ctx context.Context, v *view) status.NewestSnapshot {
	last := v.snapshots
	hosts := maps.Clone(v.state.Hosts)
	maps.DeleteFunc(hosts, func(name string, _ fleet.HostState) bool { return !slices.Contains(last.Hosts, name) })

	var mu sync.Mutex
	var usable []*homelabv1.Snapshot
	var faults []string
	asking, cancel := context.WithTimeout(ctx, snapshotListTimeout)
	defer cancel()
	unknown := w.fleet.QueryHosts(asking, hosts, func(ctx context.Context, host string, client agentv1.AgentServiceClient) error {
		got, err := client.ListSnapshots(ctx, &agentv1.ListSnapshotsRequest{VerifyCached: last.Name})

		mu.Lock()
		defer mu.Unlock()
		if why := got.GetUnusable(); why != "" {
			faults = append(faults, "on "+host+", "+why)
		} else {
			usable = append(usable, got.GetSnapshots()...)
		}
		return err
	})

	newest := newestOf(v, usable)
	switch {
	case newest.GetName() == last.Name:
		return status.NewestSnapshot{Snapshot: newest}
	case len(unknown) > 0:
		return status.NewestSnapshot{}
	case len(faults) > 0:
		return status.NewestSnapshot{Snapshot: &homelabv1.Snapshot{Name: last.Name}, Unusable: slices.Min(faults)}
	case newest == nil && w.hooks.InBackups != nil:
		newest = newestOf(v, w.hooks.InBackups(ctx, nil))
	}

	if newest == nil {
		return status.NewestSnapshot{Snapshot: &homelabv1.Snapshot{Name: last.Name}, Unusable: "it is no longer on its hosts, and no backup has a snapshot"}
	}
	return status.NewestSnapshot{Snapshot: newest}
}

// newestOf returns the newest of the snapshots that belong to a view's cluster, or nil.
func newestOf(v *view, all []*homelabv1.Snapshot) (newest *homelabv1.Snapshot) {
	for _, snap := range all {
		own := snap.GetName() == v.snapshots.Name || snapshot.BelongsToCluster(snap, v.spec.Complete, v.state.Cluster)
		if own && (newest == nil || snap.GetAt().AsTime().After(newest.GetAt().AsTime())) {
			newest = snap
		}
	}
	return newest
}
