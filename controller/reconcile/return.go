package reconcile

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// ByReturn is the requester of the runs that bring back what an ended request has left stopped or cordoned.
const ByReturn = "return"

// returnGuests brings back, in the background, the guests whose outage has a dead owner. That needs no heal: auto, because homelab
// itself has stopped them.
func (r *Reconciler) returnGuests(ctx context.Context, sp *spec.Spec, w fleet.State) {
	t := &r.tasksOf(w.SpecID()).returning
	host := findAbandonedDrain(w)
	if (host == "" && !w.HasOutage()) || w.IsRecovered() || !r.isReady(t) || !r.isLockFree(ctx) {
		return
	}
	if host != "" {
		w.Request = fleet.PlanOptions{Op: plan.ReturnOfHost(host)}
		r.runRepair(ctx, t, ByReturn, r.engine.Timing.HealRetry, sp, w)
	}

	w.Request = fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpReturn, Everyone: true}}
	p := r.planner.Make(sp, w)
	switch {
	case len(p.GetSteps()) > 0:
		r.runRepair(ctx, t, ByReturn, r.engine.Timing.HealRetry, sp, w)
	case len(r.findEndedOutages(sp, w)) > 0:
		r.start(t, func() time.Duration {
			if err := r.forgetEndedOutages(r.life, sp); err != nil {
				return r.engine.Timing.HealRetry
			}
			return 0
		})
	}
}

// findAbandonedDrain returns a host that was drained for a reboot which was never sent, by a request that has ended. It returns "" if there is none.
func findAbandonedDrain(w fleet.State) string {
	for _, host := range slices.Sorted(maps.Keys(w.Drained)) {
		d := w.Drained[host]
		isOpen := slices.ContainsFunc(w.Specs.All, func(one *specs.Spec) bool { return one.Goal(d.Owner) != nil })
		mayHaveRebooted := w.Maintenance[records.HostMachine(host)].State == records.Rebooting || w.Hosts[host].Observation.GetBootId() != d.BootID
		isGivenUp := slices.ContainsFunc(d.Guests, func(name string) bool {
			return w.Guests[name].Stale || len(w.Guests[name].Attempts) >= assess.MaxAttempts
		})
		if d.Owner != "" && !d.Failed && !d.Ended && !isOpen && !mayHaveRebooted && !isGivenUp {
			return host
		}
	}
	return ""
}

// returnAfterPause brings back, in the background, what an interrupted goal had stopped before a pause cancelled the goal.
func (r *Reconciler) returnAfterPause(sp *spec.Spec, goalID string) {
	options := fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpReturn, Owner: goalID}, DespitePause: true}
	r.start(&r.taskOfGoal(goalID).task, func() time.Duration {
		stage := request.Stage{Spec: sp, Options: options, Yes: true, AllPhases: true, By: ByReturn, What: ByReturn, Unattended: true, Number: 1}
		_ = r.runAudited(context.WithoutCancel(r.life), ByReturn, nil, stage) // its record and its notification report the result
		return 0
	})
}

// findEndedOutages returns the guests whose outage has a dead owner, and leaves nothing to bring back.
func (r *Reconciler) findEndedOutages(sp *spec.Spec, w fleet.State) (ended []records.Guest) {
	p := r.planner.Make(sp, w)
	blocked := goal.BlockedGuests(p)
	st := r.fleet.Assess(sp, w)
	for _, g := range st.Guests {
		hasStep := slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetGuest() == g.Name })
		isPending := st.OwesReturn(g) && (hasStep || blocked[g.Name] || g.Blocked.Blocks())
		if st.HasDeadOwner(g) && !isPending {
			ended = append(ended, *g.Record)
		}
	}
	return ended
}

// forgetEndedOutages observes again under the lock, because a run may have stopped a guest since the last check.
func (r *Reconciler) forgetEndedOutages(ctx context.Context, sp *spec.Spec) error {
	lock, err := r.acquireLock(ctx, ByReturn, func() {})
	if err != nil {
		return err
	}
	defer lock.Unlock()

	w, err := r.fleet.Observe(ctx, sp, fleet.PlanOptions{Op: &assess.Operation{Kind: assess.OpReturn, Everyone: true}}, true)
	if err != nil || w.Paused != "" || len(fleet.StepsInFlight(w.Hosts)) > 0 {
		return err
	}

	for _, rec := range r.findEndedOutages(sp, w) {
		if _, _, err := r.fleet.Store.Guests.Write(ctx, lock, records.EndOutage(rec.Name, rec.Outage.Owner)); err != nil {
			return err
		}
	}
	return nil
}
