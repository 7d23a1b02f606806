package dispatch

import (
	"context"
	"fmt"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/remediation"
)

// findSavedStatuses returns the statuses that replicated workloads had when the cluster was halted, or nil if no server has
// that data. An error must not block the restore, so it is only reported.
func (f *clusterInitializer) findSavedStatuses(ctx context.Context, s *homelabv1.Step, snap *homelabv1.Snapshot) *agentv1.SavedStatuses {
	r := f.run
	if assess.RestoreKeepsWorkers(f.cluster.get()) {
		return &agentv1.SavedStatuses{} // the only server has taken this snapshot right before it stopped
	}

	var all []*agentv1.SavedStatuses
	var failure string
	for _, g := range r.assess(r.state).Servers {
		if g.Situation != assess.Booted || f.progress.created.get(g.Name) {
			continue
		}
		saved, err := r.fleet.ReadSavedStatuses(ctx, r.sp, fleet.Server{Record: f.guests.get(g.Name), AgentAddress: r.fleet.AddressOf(g.Host.Name)})
		if err != nil {
			failure = fmt.Sprintf("the etcd data of %s cannot be read: %s", g.Name, remediation.TextOf(err).WithoutFixes())
		} else if saved != nil {
			all = append(all, saved)
		}
	}

	present := choosePresentStatuses(all, snap.GetAt().AsTime())
	if present != nil || failure == "" {
		return present
	}
	r.emit(&homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Note: "warning", Step: s.GetId(), Guest: s.GetGuest(), Host: s.GetHost(),
		Text: workload.PlainRestoreText(failure),
	})
	return &agentv1.SavedStatuses{}
}

// haltSpread is how far apart the servers of one halt may last write their data, by their clocks.
const haltSpread = 5 * time.Minute

// choosePresentStatuses returns the most advanced of the servers' data, or nil. Data from before the snapshot does not count. Neither
// does that of an earlier halt, whose revision belongs to another history.
func choosePresentStatuses(all []*agentv1.SavedStatuses, snapshotAt time.Time) (present *agentv1.SavedStatuses) {
	latest := snapshotAt
	for _, saved := range all {
		if at := saved.GetWritten().AsTime(); at.After(latest) {
			latest = at
		}
	}

	for _, saved := range all {
		isRecent := latest.Sub(saved.GetWritten().AsTime()) < haltSpread
		if isRecent && saved.GetRevision() > present.GetRevision() {
			present = saved
		}
	}
	return present
}
