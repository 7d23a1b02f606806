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
	ga := healthChecks{checks: map[string][]*decide.Decision{}, passed: map[*decide.Decision]bool{}}
	for _, d := range decisions {
		if d.Kind == decide.AwaitWorkloads { // the interrupting step itself waits for the workloads that an earlier run has left
			ga.checks[d.Guest.Name] = append(ga.checks[d.Guest.Name], d)
		}
		if d.Kind != decide.Verify && d.Kind != decide.VerifyCluster {
			continue
		}

		g := st.Guest(d.Guest.Name)
		ga.checks[g.Name] = append(ga.checks[g.Name], d)
		awaited := g.Record.AwaitsVerify(g.Want)
		if d.Kind == decide.VerifyCluster {
			awaited = g.Record.AwaitsClusterVerify(st.Spec, g.Want)
		}
		if awaited && g.Condition.Health == assess.Healthy {
			ga.left = append(ga.left, d)
		}
	}
	return ga
}

func (ga *healthChecks) enter(q *queue, t *Task) {
	if t.Gate != nil {
		ga.awaitDueChecks(q, t)
	}
	if t.Kind == decide.VerifyCluster {
		t.await(q.last[t.Via.Name], Done)
		t.Via = q.currentGuest(t.Via)
	}

	if !t.TakesTurn() {
		return
	}
	ga.since = nil
	for _, check := range ga.checks[t.Guest.Name] {
		ga.left = slices.DeleteFunc(ga.left, func(d *decide.Decision) bool { return d == check })
		ga.passed[check] = false
		if !slices.Contains(ga.due, check) {
			ga.due = append(ga.due, check)
		}
	}
}

// awaitDueChecks makes a task wait for all checks that are due.
func (ga *healthChecks) awaitDueChecks(q *queue, t *Task) {
	var excused []*decide.Decision
	for _, check := range ga.left {
		if mayCure(t, check) {
			excused = append(excused, check)
			continue
		}
		first := *check
		first.Precedes = t.Kind
		ga.passed[check] = true
		ga.addCheck(q, first)
	}

	for _, check := range ga.due {
		ga.passed[check] = true
		ga.addCheck(q, *check)
	}
	ga.left = excused
	ga.due = nil

	checked := slices.ContainsFunc(ga.since, func(c *Task) bool { return c.Kind == decide.VerifyCluster })
	if t.Gate.Via != nil && !checked {
		first := decide.Decision{Guest: t.Guest, Kind: decide.VerifyCluster, Details: decide.Details{Via: t.Gate.Via, Precedes: t.Kind}}
		if !mayCure(t, &first) {
			ga.addCheck(q, first)
		}
	}

	for _, c := range ga.since {
		t.await(c, Done)
	}
	if q.st.Desired.Operation.Reboot() != nil && !t.TakesTurn() {
		t.await(q.interruptions.last, Done)
	}
}

// mayCure reports whether a guest's update goes ahead without a check from before this plan, because its guest may be why that check fails.
// Guests that have all failed their own commands would otherwise wait for each other.
func mayCure(t *Task, check *decide.Decision) bool {
	if !t.TakesTurn() {
		return false
	}
	g := t.Guest
	own := t.Guest.Name == check.Guest.Name
	if check.Kind == decide.Verify {
		return own || g.Record.FailedVerify(g.Want)
	}
	return g.Record.ClusterUnverified && (own || !check.Guest.Record.ClusterUnverified)
}

// addCheck adds a check, after the latest interruption.
func (ga *healthChecks) addCheck(q *queue, d decide.Decision) {
	d.Guest = q.currentGuest(d.Guest)
	c := &Task{Decision: &d}
	if d.Via != nil {
		c.Via = q.currentGuest(d.Via)
		c.await(q.interruptions.last, Done)
	}
	q.push(c)
	ga.since = append(ga.since, c)
}

// currentGuest returns a guest as the tasks so far leave it.
func (q *queue) currentGuest(g *assess.Guest) *assess.Guest {
	if last := q.last[g.Name]; last != nil {
		return last.Outcome()
	}
	return q.st.Guest(g.Name)
}
