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

func (tu *interruptions) enter(q *queue, t *Task) {
	if t.Kind == decide.Soak {
		tu.soaking = append(tu.soaking, t)
	}
	if !t.TakesTurn() {
		return
	}

	if last := tu.last; last != nil {
		g := last.Outcome()
		if needsSoak(q.st, last) {
			q.push(&Task{Decision: &decide.Decision{Guest: g, Kind: decide.Soak, Details: decide.Details{Precedes: t.Kind}}})
		}
		t.await(q.last[g.Name], Done)
	}

	for _, soak := range tu.soaking {
		t.await(soak, Done)
	}
	if t.Kind == decide.Migrate {
		tu.enterMove(t)
	}
}

// needsSoak reports whether the guest of a task must stay healthy for a while before the next guest is interrupted.
func needsSoak(st *assess.State, t *Task) bool {
	unwatched := t.Disrupts == decide.StopsVM && !t.Boots // no command can run in it
	neverWorked := !st.ClusterExists && !t.Guest.WasHealthy() && t.Kind == decide.Recreate
	mayBeOff := t.Outcome().Want.Standby() && t.Disrupts != decide.RestartsK3s
	if unwatched || neverWorked || mayBeOff || t.EtcdFull {
		return false
	}
	return t.Kind == decide.Recreate || t.Kind == decide.Install || t.Restarting != nil
}

// recordInterruption makes a task the latest interruption, if it is one.
func (tu *interruptions) recordInterruption(t *Task) {
	if t.TakesTurn() {
		takesServer := t.Disrupts != decide.NoDisruption && t.Outcome().Want.IsServer()
		tu.last = t
		tu.soaking = nil
		if takesServer {
			tu.server = true
		}
	}
}

// enterMove lets a move go on after an earlier one has failed, unless that one may have left another node stopped.
func (tu *interruptions) enterMove(t *Task) {
	for _, earlier := range tu.moves {
		if earlier.Disrupts != decide.StopsVM || !earlier.Guest.Want.IsK3sNode() || !t.Guest.Want.IsK3sNode() {
			t.Despite = append(t.Despite, earlier.Decision)
		}
	}
	tu.moves = append(tu.moves, t)
}

// lastServerReturn returns the task after which no server is away, or nil if the plan interrupts none.
func (tu *interruptions) lastServerReturn(q *queue) *Task {
	if !tu.server {
		return nil
	}
	return q.last[tu.last.Guest.Name]
}
