package reconcile

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// ByReturn is the requester of the runs that bring back what an ended request has left stopped or cordoned.
const ByReturn = "return"

// returnGuests brings back, in the background, the guests whose outage has a dead owner. That needs no heal: auto, because homelab
// itself has stopped them.
func (r *Reconciler) returnGuests(ctx context.Context, sp *spec.Spec, w fleet.State) {
	t := &r.tasksOf(w.SpecID()).returning
	host := findAbandonedDrain(w, r.fleet.Now())
	if (host == "" && !w.HasOutage()) || !r.mayStart(ctx, t, w) {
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

// findAbandonedDrain returns a host whose drain has a dead owner, and can be ended now. It returns "" if there is none.
func findAbandonedDrain(w fleet.State, now time.Time) string {
	for _, host := range slices.Sorted(maps.Keys(w.Drained)) {
		d := w.Drained[host]
		isOpen := slices.ContainsFunc(w.Specs.All, func(one *specs.Spec) bool { return one.Goal(d.Owner) != nil })
		seen := w.Hosts[host]
		m := w.Maintenance[records.HostMachine(host)]
		isRebooting := m.State == records.Rebooting && seen.Observation.GetBootId() == d.BootID && !m.IsOverdue(now) // a reboot can fail to begin
		isGivenUp := slices.ContainsFunc(d.Guests, func(name string) bool {
			return w.Guests[name].Stale || len(w.Guests[name].Attempts) >= assess.MaxAttempts
		})
		if d.Owner != "" && !isOpen && fleet.IsReachable(seen) && !isRebooting && !isGivenUp && w.LastSpec.Hosts[host] != nil {
			return host
		}
	}
	return ""
}

// outages are the records from which follows what a request has out of service.
type outages struct {
	guests   map[string]records.Guest
	drains   map[string]records.Drain
	machines map[records.Machine]records.Maintenance
}

func readOutages(ctx context.Context, st *store.Store) (out outages, err error) {
	if out.guests, err = st.Guests.All(ctx); err != nil {
		return out, err
	}
	if out.drains, err = st.Drains.All(ctx); err != nil {
		return out, err
	}
	out.machines, err = st.Maintenance.All(ctx)
	return out, err
}

// findReturns returns the stages that bring back what a request for a Spec has out of service. The guests of a host that may be rebooting
// come back at a later check.
func findReturns(set *specs.Set, sp *spec.Spec, owner string, out outages) (stages []plan.Stage) {
	for host, d := range out.drains {
		if d.Owner != owner || out.machines[records.HostMachine(host)].State == records.Rebooting {
			continue
		}
		for _, one := range set.All {
			hasGuests := one.Complete != nil && slices.ContainsFunc(d.Guests, func(name string) bool { return one.Complete.Guests[name] != nil })
			if hasGuests && one.Name != sp.Name {
				stages = append(stages, plan.Stage{Spec: one.Complete, Op: plan.ReturnOfHost(host)})
			}
		}
		return append(stages, plan.Stage{Spec: sp, Op: plan.ReturnOfHost(host)})
	}

	if len(records.FindOwned(owner, out.guests)) == 0 {
		return nil
	}
	return []plan.Stage{{Spec: sp, Op: &assess.Operation{Kind: assess.OpReturn, Owner: owner}}}
}

// asReturn returns the request that runs the stages of findReturns.
func asReturn(req request.Request, stages []plan.Stage, despitePause bool) request.Request {
	req.UseStoredSpec(stages[0].Spec)
	req.Options = fleet.PlanOptions{Op: stages[0].Op, DespitePause: despitePause}
	req.Stages = stages[1:]
	req.Then = nil
	req.Digest = ""
	req.Continues = true
	req.AllPhases = true
	return req
}

// planReturn returns the stage that follows the early end of a request, or nil. It is the only stage that runs during a pause.
func (t *goalTracker) planReturn(last request.Stage, o goal.Outcome) (*request.Stage, error) {
	out, err := readOutages(t.life, t.fleet.Store)
	if err != nil {
		return nil, err
	}
	set, err := t.fleet.Specs(t.life)
	if err != nil {
		return nil, err
	}

	for host, d := range out.drains {
		if d.Owner == t.id && d.ForReboot && goal.After(o) == goal.Failed {
			d.Failed = true
			err = t.fleet.Store.Drains.Put(t.life, t.lock.Held(), host, d)
		}
	}
	stages := findReturns(set, last.Spec, t.id, out)
	if len(stages) == 0 {
		return nil, err
	}

	next := &request.Stage{Request: asReturn(last.Request, stages, t.isPaused()), Number: last.Number + 1}
	if t.lock.Held() == nil {
		next.Before = &fleet.Stored{LastSpec: last.Spec}
	}
	return next, err
}

// runReturn runs the stages that follow the end of a request. next may be nil.
func (r *Reconciler) runReturn(ctx context.Context, session engine.Session, next *request.Stage) {
	var err error
	for next != nil && err == nil {
		next, err = r.engine.Run(ctx, session, *next)
	}
	if err != nil { // the next check tries again
		r.fleet.Log.Warn("guests not started again", "error", err)
	}
}

// returnAfterPause brings back, in the background, what an interrupted goal had stopped before a pause cancelled the goal.
func (r *Reconciler) returnAfterPause(stages []plan.Stage, goalID string) {
	req := asReturn(request.Request{Yes: true, By: ByReturn, What: ByReturn, Unattended: true}, stages, true)
	r.start(r.taskOfGoal(goalID), func() time.Duration {
		_ = r.runAudited(context.WithoutCancel(r.life), ByReturn, nil, request.Stage{Request: req, Number: 1}) // its record reports the result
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
