// Package rollout is the third stage of the planner, and the only code that orders guests against each other.
//
// The decisions of one guest are carried out one after the other. Those of different guests run side by side,
// except for these rules:
//
//   - Interruptions happen one at a time, so that two servers are never away at once (interruptions.go).
//   - A guest that works is interrupted only after workloads are back, and the verify commands have succeeded (healthchecks.go).
//   - Servers join one at a time, after every interrupted server is back (joins.go).
//   - An apply deletes guests one at a time, after all other work. Only a dead voter goes before the joins.
//   - Checks and the snapshot precede the decisions that they protect (safeguards.go).
//   - The guests of a drained host, or of a whole Spec, stop and start in Proxmox's start order (startorder.go).
//   - A decision that acts through a server waits for that server, and a new VM waits for its image.
package rollout

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
)

// Task is a decision with its place in the plan.
type Task struct {
	*decide.Decision
	After []Wait
	// Despite are the earlier moves whose failure does not hold up this one.
	Despite []*decide.Decision
	// Behind names the guest that a new node joins after. It is empty for all other tasks.
	Behind string
	// SnapshotFirst is true for the restart that begins an upgrade of k3s.
	SnapshotFirst bool
	// Urgent and Rank sort steps that do not wait for each other. An urgent start brings the quorum back.
	Urgent bool
	Rank   int
}

// Wait is a point in another decision that a task waits for.
type Wait struct {
	On    *decide.Decision
	Until Milestone
}

// Milestone is a point in a decision.
type Milestone int

// The milestones.
const (
	Done Milestone = iota
	Booted
	Updated // k3s runs with its new settings
)

// Order returns the decisions that are not blocked, as tasks. The tasks of one guest are in the order in which they run.
func Order(st *assess.State, decisions []*decide.Decision) []*Task {
	q := &queue{st: st, last: map[string]*Task{}, booted: map[string]*Task{}, woken: map[string]bool{}}
	ordered := sortedByPhase(decisions)
	q.healthChecks = newHealthChecks(st, ordered)

	for _, d := range ordered {
		if q.healthChecks.passed[d] {
			continue
		}
		t := &Task{Decision: d}
		q.interruptions.orderTask(q, t)
		q.healthChecks.orderTask(q, t)
		q.interruptions.recordInterruption(t)
		q.joins.orderTask(q, t)
		q.safeguards.orderTask(t)
		q.orderAroundSnapshot(t)
		q.awaitPrerequisites(t)
		q.push(t)
	}

	stopInOrder(q)
	startInOrder(q)
	startAllInOrder(q)
	return q.tasks
}

// queue holds the tasks so far, and the state of each ordering rule.
type queue struct {
	st            *assess.State
	tasks         []*Task
	last, booted  map[string]*Task // by guest: its latest task, and its latest one that awaits a boot
	woken         map[string]bool  // the guests that a task starts
	interruptions interruptions
	healthChecks  healthChecks
	joins         joins
	safeguards    safeguards
	beforeDeletes *Task // the snapshot before objects are deleted
}

func (q *queue) push(t *Task) {
	q.tasks = append(q.tasks, t)
	g := t.Outcome()
	if g == nil {
		return
	}
	q.last[g.Name] = t
	if t.Starts {
		q.woken[g.Name] = true
	}
	if t.Boots {
		q.booted[g.Name] = t
	}
	t.Urgent = q.st.Quorum.TooFewRun && g.SpecEntry != nil && g.HasClusterData()
}

// await makes a task wait for a milestone of another task, which may be nil.
func (t *Task) await(other *Task, until Milestone) {
	if other != nil {
		t.After = append(t.After, Wait{other.Decision, until})
	}
}

// awaitPrerequisites makes a task wait for the images and the guests that its decision names.
func (q *queue) awaitPrerequisites(t *Task) {
	for _, d := range t.Needs {
		t.After = append(t.After, Wait{On: d})
	}
	for _, g := range t.AwaitGuests {
		if t.Kind == decide.FollowAddress {
			t.await(q.last[g.Name], Done)
		} else {
			t.await(q.booted[g.Name], Booted)
		}
	}

	checksHost := t.Kind == decide.VerifyCluster && q.st.Desired.Operation.Is(assess.OpHealthCheck)
	if phaseOf(t.Decision) == shrinking || t.Kind == decide.Reboot || isLastSnapshot(t) || checksHost {
		q.awaitAll(t)
	}

	switch t.Kind {
	case decide.Migrate: // a step through a server runs on the host that the server is about to leave
		for _, earlier := range q.tasks {
			if earlier.Kind == decide.FinishRestart && earlier.Via.Name == t.Guest.Name {
				t.await(earlier, Done)
			}
		}
	case decide.Protect: // steps for other nodes may run through a server
		if !t.Guest.Want.IsServer() {
			return
		}
		for _, name := range slices.Sorted(maps.Keys(q.last)) {
			if q.last[name].Guest.Want.IsK3sNode() && q.last[name].Kind != decide.Protect {
				t.await(q.last[name], Done)
			}
		}
	case decide.Uninstall: // it ends storage that the applications of other nodes may use
		for _, earlier := range q.tasks {
			if earlier.Kind == decide.Wipe {
				t.await(earlier, Done)
			}
		}
	case decide.AwaitWorkloads, decide.VerifyCluster:
		q.awaitReconnection(t)
	case decide.Label:
		t.await(q.last[t.Via.Name], Done)
	case decide.Uncordon, decide.FinishRestart:
		if q.woken[t.Via.Name] {
			t.await(q.last[t.Via.Name], Done)
		}
	default:
	}
}

// awaitReconnection makes a check wait until the disconnected workers are back, so that their restarts do not use up its timeout.
func (q *queue) awaitReconnection(check *Task) {
	if last := q.interruptions.last; last != nil && last.Reconnects() {
		check.await(last, Done)
	}
}

// isLastSnapshot reports whether a task takes the snapshot right before the cluster stops.
func isLastSnapshot(t *Task) bool { return t.Kind == decide.Snapshot && t.Cause == decide.AllGuests }

// awaitAll makes a task wait for all earlier work on guests. For a deletion, it is enough to wait for the one before it.
func (q *queue) awaitAll(t *Task) {
	if n := len(q.tasks); n > 0 && phaseOf(q.tasks[n-1].Decision) == shrinking {
		t.await(q.tasks[n-1], Done)
		return
	}
	for _, name := range slices.Sorted(maps.Keys(q.last)) {
		if t.Guest == nil || name != t.Guest.Name {
			t.await(q.last[name], Done)
		}
	}
}
