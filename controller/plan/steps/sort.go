package steps

import (
	"cmp"
	"container/heap"
	"slices"
	"sort"
	"strings"

	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/plan/rollout"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// entry is a step with the keys by which it is sorted.
type entry struct {
	step                 *homelabv1.Step
	added                int // how many steps were added before it
	urgency, order, rank int
	recovery             decide.RecoveryOrder
}

func newEntry(s *homelabv1.Step, t *rollout.Task, added int) entry {
	e := entry{step: s, added: added, recovery: t.Recovery, urgency: 1, order: action.Order(s.GetAction(), homelabv1.Action_ACTION_UNSPECIFIED)}
	if t.Urgent && action.Of(s.GetAction()).Starts {
		e.urgency = 0
	}
	if s.GetAction() == homelabv1.Action_ACTION_JOIN {
		e.rank = t.Rank
	}
	return e
}

// compareSteps orders steps that do not wait for each other: starts that bring the quorum back come first, then the
// action decides, then the place in the chain of joins, then the id.
func compareSteps(a, b entry) int {
	return cmp.Or(a.urgency-b.urgency, a.order-b.order, a.rank-b.rank, strings.Compare(a.step.GetId(), b.step.GetId()))
}

// inRunOrder sorts the steps topologically. Of the steps that are ready, it takes the first by compareSteps. added holds
// entry.added by id.
func inRunOrder(entries []entry, added map[string]int) []*homelabv1.Step {
	slices.SortFunc(entries, compareSteps)
	index := make([]int, len(entries))
	for i, e := range entries {
		index[e.added] = i
	}

	waitsFor := make([]int, len(entries))
	dependents := make([][]int, len(entries))
	ready := &indexHeap{} // searching for each next step would take quadratic time
	for i, e := range entries {
		for _, id := range e.step.GetAfter() {
			before := index[added[id]]
			waitsFor[i]++
			dependents[before] = append(dependents[before], i)
		}
		if waitsFor[i] == 0 {
			heap.Push(ready, i)
		}
	}

	sorted := make([]*homelabv1.Step, 0, len(entries))
	for ready.Len() > 0 {
		next := heap.Pop(ready).(int)
		sorted = append(sorted, entries[next].step)
		for _, d := range dependents[next] {
			waitsFor[d]--
			if waitsFor[d] == 0 {
				heap.Push(ready, d)
			}
		}
	}
	return sorted
}

// indexHeap is a min-heap of indexes.
type indexHeap struct{ sort.IntSlice }

// Push implements heap.Interface.
func (h *indexHeap) Push(x any) { h.IntSlice = append(h.IntSlice, x.(int)) }

// Pop implements heap.Interface.
func (h *indexHeap) Pop() any {
	last := h.IntSlice[h.Len()-1]
	h.IntSlice = h.IntSlice[:h.Len()-1]
	return last
}
