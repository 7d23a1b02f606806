package watch

import (
	"context"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/spec"
)

// workloadsTimeout is how long a status waits for the pods. Without them, it shows what was seen last.
const workloadsTimeout = 8 * time.Second

// addWorkloads gives a view the moved workloads that have not recovered, and the pods that need attention. With probeGuests,
// it checks them first. It reads no pod unless a record or a Node gives a reason.
func (w *Watcher) addWorkloads(ctx context.Context, v *view, probeGuests bool) (err error) {
	sp := v.spec.Complete
	table := w.fleet.Store.Workloads
	if sp == nil || sp.K3s == nil || v.spec.Destroyed {
		return nil
	}

	v.moved, err = table.Get(ctx, v.spec.ID)
	if err != nil || (len(v.moved) == 0 && !v.state.HasRollingTaint(sp) && !v.hasLostNode()) {
		return err
	}

	// A run records a workload before it evicts the pods, so the workload would seem to have recovered.
	v.state.Pods = w.lastFindings(sp)
	_, running, err := w.fleet.Store.RunLock.Holder(ctx)
	if err != nil || running || !probeGuests || len(fleet.StepsInFlight(v.state.Hosts)) > 0 {
		return err
	}

	reading, cancel := context.WithTimeout(ctx, workloadsTimeout)
	defer cancel()
	resp, err := w.fleet.ReadWorkloads(reading, sp, w.fleet.HealthyServers(sp, v.state), nil, v.moved.Messages(), v.state.UnusableClaims...)
	if err != nil {
		w.fleet.Log.Debug("workloads not read", "error", err)
		return nil
	}
	v.state.Pods = resp.GetFindings()
	if len(v.spec.Goals) > 0 {
		return nil
	}

	now := w.fleet.Now()
	v.moved, err = table.Change(ctx, v.spec.ID, func(all records.Workloads) records.Workloads {
		return all.Observe(v.moved, resp.GetStates(), now, records.OverdueAfter(spec.DefaultVerifyTimeout, workload.ExtraTime))
	})
	return err
}

// hasLostNode reports whether a node of the Spec is on a host that is unreachable, and that was not drained.
func (v *view) hasLostNode() bool {
	for name, g := range v.spec.Complete.Guests {
		host := v.state.Guests[name].Host
		_, drained := v.state.Drained[host]
		if g.IsK3sNode() && !drained && v.state.Hosts[host].State == homelabv1.HostState_HOST_STATE_SILENT {
			return true
		}
	}
	return false
}

// lastFindings returns the pods of the published status, so that their problems last while the pods cannot be read.
func (w *Watcher) lastFindings(sp *spec.Spec) *homelabv1.PodFindings {
	for _, s := range problem.Specs(w.Latest()) {
		if s.GetSpec() == sp.Name {
			pods := s.GetSpecState().GetPods()
			return &homelabv1.PodFindings{Released: pods.GetReleased(), Stuck: pods.GetStuck()}
		}
	}
	return nil
}
