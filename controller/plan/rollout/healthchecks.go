package rollout

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
)

// healthChecks puts the wait for workloads and the verify commands before each interruption of a guest that works. Otherwise they come
// last in a plan.
type healthChecks struct {
	checks map[string][]*decide.Decision // by guest
	// left are the checks that an earlier run has left, and due are those of the guests that this plan has interrupted. The health check
	// before an interruption removes them from these lists.
	left, due []*decide.Decision
	passed    map[*decide.Decision]bool // the checks that have run between nodes since their guest's last interruption
	since     []*Task                   // the checks since the latest interruption
}

func newHealthChecks(st *assess.State, decisions []*decide.Decision) healthChecks {
	hc := healthChecks{checks: map[string][]*decide.Decision{}, passed: map[*decide.Decision]bool{}}
	for _, d := range decisions {
		if d.Kind == decide.AwaitWorkloads { // the interrupting step itself waits for the workloads that an earlier run has left
			hc.checks[d.Guest.Name] = append(hc.checks[d.Guest.Name], d)
		}
		if d.Kind != decide.Verify && d.Kind != decide.VerifyCluster {
			continue
		}

		g := st.Guest(d.Guest.Name)
		hc.checks[g.Name] = append(hc.checks[g.Name], d)
		awaited := g.Record.AwaitsVerify(g.Want)
		if d.Kind == decide.VerifyCluster {
			awaited = g.Record.AwaitsClusterVerify(st.Spec, g.Want)
		}
		if awaited && g.Condition.Health == assess.Healthy {
			hc.left = append(hc.left, d)
		}
	}
	return hc
}

func (hc *healthChecks) orderTask(q *queue, t *Task) {
	if t.HealthCheck != nil {
		hc.awaitDueChecks(q, t)
	}
	if t.Kind == decide.AwaitWorkloads {
		t.Guest = q.currentGuest(t.Guest) // it may have moved since its k3s was restarted
	}
	if t.Kind == decide.VerifyCluster {
		t.await(q.last[t.Via.Name], Done)
		t.Via = q.currentGuest(t.Via)
	}

	if !t.IsRollingInterruption() {
		return
	}
	hc.since = nil
	for _, check := range hc.checks[t.Guest.Name] {
		hc.left = slices.DeleteFunc(hc.left, func(d *decide.Decision) bool { return d == check })
		hc.passed[check] = false
		if !slices.Contains(hc.due, check) {
			hc.due = append(hc.due, check)
		}
	}
}

// awaitDueChecks makes a task wait for all checks that are due.
func (hc *healthChecks) awaitDueChecks(q *queue, t *Task) {
	var excused []*decide.Decision
	for _, check := range hc.left {
		if mayFixCheck(t, check) {
			excused = append(excused, check)
			continue
		}
		first := *check
		first.Precedes = t.Kind
		hc.passed[check] = true
		hc.addCheck(q, first)
	}

	for _, check := range hc.due {
		hc.passed[check] = true
		hc.addCheck(q, *check)
	}
	hc.left = excused
	hc.due = nil

	checked := slices.ContainsFunc(hc.since, func(c *Task) bool { return c.Kind == decide.VerifyCluster })
	if t.HealthCheck.Via != nil && !checked {
		first := decide.Decision{Guest: t.Guest, Kind: decide.VerifyCluster, Via: t.HealthCheck.Via, Precedes: t.Kind}
		if !mayFixCheck(t, &first) {
			hc.addCheck(q, first)
		}
	}

	for _, c := range hc.since {
		t.await(c, Done)
	}
	if q.st.Desired.Operation.Reboot() != nil && !t.IsRollingInterruption() {
		t.await(q.interruptions.last, Done)
	}
}

// mayFixCheck reports whether a guest's update goes ahead without a check from before this plan, because its guest may be why that check fails.
// Guests that have all failed their own commands would otherwise wait for each other.
func mayFixCheck(t *Task, check *decide.Decision) bool {
	if !t.IsRollingInterruption() {
		return false
	}
	g := t.Guest
	own := t.Guest.Name == check.Guest.Name
	if check.Kind == decide.Verify {
		return own || g.Record.HasFailedVerify(g.Want)
	}
	return g.Record.ClusterUnverified && (own || !check.Guest.Record.ClusterUnverified)
}

// addCheck adds a check, after the latest interruption.
func (hc *healthChecks) addCheck(q *queue, d decide.Decision) {
	d.Guest = q.currentGuest(d.Guest)
	c := &Task{Decision: &d}
	if d.Via != nil {
		c.Via = q.currentGuest(d.Via)
		c.await(q.interruptions.last, Done)
	}
	q.awaitReconnection(c)
	q.push(c)
	hc.since = append(hc.since, c)
}

// currentGuest returns a guest as the tasks so far leave it.
func (q *queue) currentGuest(g *assess.Guest) *assess.Guest {
	if last := q.last[g.Name]; last != nil {
		return last.Outcome()
	}
	return q.st.Guest(g.Name)
}
