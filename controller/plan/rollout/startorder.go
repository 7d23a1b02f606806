package rollout

import (
	"cmp"
	"math"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
)

func stopsInOrder(d *decide.Decision) bool {
	return d.Kind == decide.Stop && (d.Cause == decide.HostDrained || d.Cause == decide.AllGuests)
}

// startPlace is a start order of Proxmox, and a rank among the guests that have it.
type startPlace struct {
	order int32
	rank  int
}

func (a startPlace) compare(b startPlace) int {
	return cmp.Or(cmp.Compare(a.order, b.order), cmp.Compare(a.rank, b.rank))
}

// groupByStartOrder divides tasks into groups, in Proxmox's start order. If the whole cluster goes or comes, its servers are in one group,
// before all workers: their pods need the API to give back their volumes, and a server exits when it loses its quorum.
// A NAS comes before the first guest that has a disk on it.
func groupByStartOrder(st *assess.State, tasks []*Task) (groups [][]*Task) {
	firstNode := int32(math.MaxInt32)
	for _, t := range tasks {
		if t.Guest.Want.K3s != nil {
			firstNode = min(firstNode, t.Guest.StartOrder())
		}
	}

	places := map[string]startPlace{}
	for _, t := range tasks {
		place := startPlace{order: t.Guest.StartOrder()}
		switch wholeCluster := t.PausesCluster || t.Cause == decide.AllGuests; {
		case wholeCluster && t.Guest.Want.IsServer():
			place.order = firstNode
		case wholeCluster && t.Guest.Want.IsWorker():
			place.rank = 1
		}
		places[t.Guest.Name] = place
	}

	for _, t := range tasks {
		user := places[t.Guest.Name]
		for _, nas := range st.NASOf(t.Guest) {
			if places[nas.Name].compare(user) >= 0 {
				places[nas.Name] = startPlace{user.order, user.rank - 1}
			}
		}
	}

	compare := func(a, b *Task) int { return places[a.Guest.Name].compare(places[b.Guest.Name]) }
	slices.SortStableFunc(tasks, compare)
	for i, t := range tasks {
		if i == 0 || compare(t, tasks[i-1]) != 0 {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], t)
	}
	return groups
}

// stopInOrder stops the guests of a drained host, or all, in the reverse of their start order, after all checks and drains.
// Guests with the same place stop together. A server also waits until the servers that moved away are back.
func stopInOrder(q *queue) {
	var stops []*Task
	before := slices.Clone(q.healthChecks.since)
	for _, t := range q.tasks {
		switch {
		case t.Kind == decide.Drain:
			before = append(before, t)
		case stopsInOrder(t.Decision):
			stops = append(stops, t)
		case isLastSnapshot(t): // a check may take hours
			for _, check := range q.healthChecks.since {
				t.await(check, Done)
			}
		}
	}

	for _, group := range slices.Backward(groupByStartOrder(q.st, stops)) {
		for _, t := range group {
			for _, other := range before {
				t.await(other, Done)
			}
			if t.Guest.Want.IsServer() {
				t.await(q.interruptions.lastServerReturn(q), Done)
			}
		}
		before = group
	}
}

// startAllInOrder starts all guests in their start order: each waits until those of the place before have booted.
func startAllInOrder(q *queue) {
	var starts, before []*Task
	for _, t := range q.tasks {
		if t.Kind == decide.Start && t.Cause == decide.AllGuests {
			starts = append(starts, t)
		}
	}
	for _, group := range groupByStartOrder(q.st, starts) {
		for _, t := range group {
			for _, other := range before {
				t.await(other, Booted)
			}
		}
		before = group
	}
}

// startInOrder starts the guests of a host that is back from a drain in its start order: each waits until the earlier
// ones have booted. A cluster without quorum needs all its servers at once, so then a guest waits only for its NAS.
func startInOrder(q *queue) {
	var starts []*Task
	for _, t := range q.tasks {
		if t.Kind != decide.Start || t.Cause == decide.Requested || t.Cause == decide.AllGuests {
			continue
		}
		if _, drained := q.st.Desired.Drained[t.Guest.Host.Name]; drained {
			starts = append(starts, t)
		}
	}

	var earlier []*Task
	for _, group := range groupByStartOrder(q.st, starts) {
		for _, t := range group {
			nas := q.st.NASOf(t.Guest)
			for _, other := range earlier {
				inLine := other.Guest.Host == t.Guest.Host && !q.st.Quorum.TooFewRun
				if other.Boots && (inLine || slices.Contains(nas, other.Guest)) {
					t.await(other, Booted)
				}
			}
		}
		earlier = append(earlier, group...)
	}
}
