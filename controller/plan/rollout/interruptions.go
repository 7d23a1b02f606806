package rollout

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
)

// interruptions lets guests be interrupted one at a time. Each interruption waits until the guest of the previous one is
// back. After a recreation or a restart, that guest must also stay healthy for its soak time, unless etcd is full.
type interruptions struct {
	last    *Task   // the latest interruption
	server  bool    // some interruption so far takes a server away
	soaking []*Task // the soaks of guests that an earlier run interrupted
	moves   []*Task // the migrations so far
}

func (in *interruptions) orderTask(q *queue, t *Task) {
	if t.Kind == decide.Soak {
		in.soaking = append(in.soaking, t)
	}
	if !t.IsRollingInterruption() {
		return
	}

	if last := in.last; last != nil {
		g := last.Outcome()
		if needsSoak(q.st, last) {
			q.push(&Task{Decision: &decide.Decision{Guest: g, Kind: decide.Soak, Precedes: t.Kind}})
		}
		t.await(q.last[g.Name], Done)
	}

	for _, soak := range in.soaking {
		t.await(soak, Done)
	}
	if t.Kind == decide.Migrate {
		in.orderMove(t)
	}
}

// needsSoak reports whether the guest of a task must stay healthy for a while before the next guest is interrupted.
func needsSoak(st *assess.State, t *Task) bool {
	unwatched := t.Disrupts == decide.StopsVM && !t.Boots // no command can run in it
	neverWorked := !st.ClusterExists && !t.Guest.WasHealthy() && t.Kind == decide.Recreate
	mayBeOff := t.Outcome().Want.IsStandby() && t.Disrupts != decide.RestartsK3s
	if unwatched || neverWorked || mayBeOff || t.EtcdFull {
		return false
	}
	return t.Kind == decide.Recreate || t.Kind == decide.Install || t.Restarting != nil
}

// recordInterruption makes a task the latest interruption, if it is one.
func (in *interruptions) recordInterruption(t *Task) {
	if t.IsRollingInterruption() {
		takesServer := t.Disrupts != decide.NoDisruption && t.Outcome().Want.IsServer()
		in.last = t
		in.soaking = nil
		if takesServer {
			in.server = true
		}
	}
}

// orderMove lets a move go on after an earlier one has failed, unless that one may have left another node stopped.
func (in *interruptions) orderMove(t *Task) {
	for _, earlier := range in.moves {
		if earlier.Disrupts != decide.StopsVM || !earlier.Guest.Want.IsK3sNode() || !t.Guest.Want.IsK3sNode() {
			t.Despite = append(t.Despite, earlier.Decision)
		}
	}
	in.moves = append(in.moves, t)
}

// lastServerReturn returns the task after which no server is away, or nil if the plan interrupts none.
func (in *interruptions) lastServerReturn(q *queue) *Task {
	if !in.server {
		return nil
	}
	return q.last[in.last.Guest.Name]
}
