package rollout

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/decide"
)

// stopInOrder stops the guests of a drained host in the reverse of their start order, after all Nodes are drained.
// Guests with the same place stop together. A server also waits until the servers that moved away are back.
func stopInOrder(q *queue) {
	var before, group, stops []*Task
	for _, t := range q.tasks {
		switch {
		case t.Kind == decide.Drain:
			before = append(before, t)
		case t.Kind == decide.Stop && t.Cause == decide.HostDrained:
			stops = append(stops, t)
		}
	}
	slices.SortStableFunc(stops, func(a, b *Task) int { return cmp.Compare(b.Guest.StartOrder(), a.Guest.StartOrder()) })
	for i, t := range stops {
		if i > 0 && t.Guest.StartOrder() != stops[i-1].Guest.StartOrder() {
			before, group = group, nil
		}
		for _, other := range before {
			t.await(other, Done)
		}
		if t.Guest.Want.IsServer() {
			t.await(q.turns.serversBack(q), Done)
		}
		group = append(group, t)
	}
}

// startInOrder starts the guests of a host that is back from a drain in its start order: each waits until the earlier
// ones have booted. A cluster without quorum needs all its servers at once, so then nobody waits.
func startInOrder(q *queue) {
	if q.st.Quorum.TooFewRun {
		return
	}
	var starts []*Task
	for _, t := range q.tasks {
		if t.Kind != decide.Start || t.Cause == decide.Requested {
			continue
		}
		if _, drained := q.st.Want.Drained[t.Guest.Host.Name]; drained {
			starts = append(starts, t)
		}
	}
	for _, t := range starts {
		for _, other := range starts {
			if other.Boots && other.Guest.Host == t.Guest.Host && other.Guest.StartOrder() < t.Guest.StartOrder() {
				t.await(other, Booted)
			}
		}
	}
}
