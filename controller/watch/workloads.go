package watch

import (
	"context"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/workload"
)

// workloadsTimeout is how long a status waits for the pods. Without them, it shows what was seen last.
const workloadsTimeout = 8 * time.Second

// movedWorkloads returns the workloads that runs have moved, and that are not back. With looks, it checks them first. It reads no
// pod if there are none.
func (w *Watcher) movedWorkloads(ctx context.Context, v view, looks bool) (records.Workloads, error) {
	sp := v.spec.Complete
	table := w.fleet.Store.Workloads
	if sp == nil || sp.K3s == nil || v.spec.Destroyed {
		return nil, nil
	}
	moved, err := table.Get(ctx, v.spec.ID)
	if err != nil || len(moved) == 0 || !looks {
		return moved, err
	}
	// A run records a workload before it evicts its pods, which would pass as back.
	_, running, err := w.fleet.Store.RunLock.Holder(ctx)
	if err != nil || running || v.spec.Goal != nil || len(fleet.StepsInFlight(v.state.Hosts)) > 0 {
		return moved, err
	}
	reading, cancel := context.WithTimeout(ctx, workloadsTimeout)
	defer cancel()
	resp, err := w.fleet.ReadWorkloads(reading, sp, w.fleet.HealthyServers(sp, v.state), nil, moved.Messages())
	if err != nil {
		w.fleet.Log.Debug("workloads not read", "error", err)
		return moved, nil
	}
	now := w.fleet.Now()
	return table.Change(ctx, v.spec.ID, func(all records.Workloads) records.Workloads {
		return all.Observe(moved, resp.GetStates(), now, records.After(spec.DefaultVerify, workload.ExtraTime))
	})
}
