package watch

import (
	"context"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// These are the intervals at which an idle fleet reads the inside of its clusters.
const (
	addOnsEvery = time.Minute
	dataEvery   = time.Hour
)

// watchClusters checks the clusters of the last views when that is due. It runs beside the other checks, so that it delays no repair.
func (w *Watcher) watchClusters(ctx context.Context) error {
	for sleep.For(ctx, w.ObserveEvery) {
		if views := w.probed.Load(); views != nil && problem.LockedRun(w.Latest()) == 0 {
			w.checkClusters(ctx, *views, addOnsEvery, dataEvery)
		}
	}
	return nil
}

// checkClusters reports whether the places with data have changed in a cluster.
func (w *Watcher) checkClusters(ctx context.Context, views []view, addOnsAge, dataAge time.Duration) (changed bool) {
	for _, v := range views {
		if sp := v.spec.Complete; sp != nil && sp.K3s != nil {
			w.fleet.CheckAddOns(ctx, sp, &v.state, addOnsAge)
			changed = w.fleet.ReadWorkloadData(ctx, sp, &v.state, dataAge) || changed
		}
	}
	return changed
}

// FullStatus is a fresh Status that also reads what is otherwise read rarely: the inside of the clusters, and the backup storages.
func (w *Watcher) FullStatus(ctx context.Context) (*controllerv1.StatusResponse, error) {
	views, _, err := w.observeStatus(ctx, rpc.ProbeGuests)
	if err == nil && w.checkClusters(ctx, views, 0, 0) {
		_, err = w.Status(ctx, rpc.ProbeGuests) // the guests show the disks of the new folders
	}
	if err != nil {
		return nil, err
	}

	w.listArchives(ctx, 0, fleet.RequestedListTimeout)
	return w.Status(ctx, rpc.ProbeGuests)
}
