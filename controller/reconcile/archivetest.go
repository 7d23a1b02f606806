package reconcile

import (
	"context"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/spec"
)

// ByTests is the requester of the runs that test archives by backups.test.
const ByTests = "tests"

// testArchiveIfDue starts the test of one guest's backup in the background, if backups.test asks for that, and no other work is in its way.
func (r *Reconciler) testArchiveIfDue(ctx context.Context, sp *spec.Spec, w fleet.State) {
	t := &r.tasksOf(w.SpecID()).testing
	isBusy := !r.isReady(t) || len(w.Claims) > 0 || r.fleet.IsProxmoxBackingUp()
	if sp.TimeBetweenTests() == 0 || w.IsRecovered() || w.Paused != "" || isBusy {
		return
	}
	st := r.fleet.Assess(sp, w)
	i := slices.IndexFunc(st.Guests, st.IsTestDue)
	if i < 0 || !r.recordAttempt(ctx, st.Guests[i].Record) {
		return
	}

	name := st.Guests[i].Name
	w.Request = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpTest, Archives: &assess.ArchiveRequest{Names: []string{name}, Unattended: true}}}
	p := r.planner.Make(sp, w)
	r.start(t, func() time.Duration {
		_ = r.runUnattended(ctx, ByTests, "test volumes "+name, sp, p, w.Request) // the status reports the results
		return 0
	})
}

// recordAttempt records an attempt, unless another controller has recorded one since rec was read.
func (r *Reconciler) recordAttempt(ctx context.Context, rec *records.Guest) (isFirst bool) {
	_, _, err := r.fleet.Store.Guests.Write(ctx, nil, records.Update(rec.Name, func(stored *records.Guest) {
		isFirst = stored.Tests.Tried.Equal(rec.Tests.Tried)
		if isFirst {
			stored.Tests.Tried = r.fleet.Now()
		}
	}))
	return isFirst && err == nil
}
