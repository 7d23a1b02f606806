// Package order sorts the steps and notes of a plan.
package order

import (
	"cmp"
	"container/heap"
	"slices"
	"sort"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Steps sorts the steps of a plan so that they can run one after the other. Where they do not wait for
// each other, before compares them.
func Steps(steps []*homelabv1.Step, before func(a, b *homelabv1.Step) int) []*homelabv1.Step {
	slices.SortFunc(steps, before)
	// From here on, a step is its place in that order.
	place := make(map[string]int, len(steps))
	for i, s := range steps {
		place[s.GetId()] = i
	}
	missing, dependents := make([]int, len(steps)), make([][]int, len(steps))
	ready := &queue{}
	for i, s := range steps {
		for _, id := range s.GetAfter() {
			if earlier, there := place[id]; there {
				missing[i]++
				dependents[earlier] = append(dependents[earlier], i)
			}
		}
		if missing[i] == 0 {
			ready.Push(i) // sorted, so a heap already
		}
	}
	sorted := make([]*homelabv1.Step, 0, len(steps))
	for ready.Len() > 0 {
		i := heap.Pop(ready).(int)
		sorted = append(sorted, steps[i])
		for _, d := range dependents[i] {
			if missing[d]--; missing[d] == 0 {
				heap.Push(ready, d)
			}
		}
	}
	return sorted
}

// queue is a heap of places.
type queue struct{ sort.IntSlice }

// Push implements heap.Interface.
func (q *queue) Push(x any) { q.IntSlice = append(q.IntSlice, x.(int)) }

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	last := q.IntSlice[q.Len()-1]
	q.IntSlice = q.IntSlice[:q.Len()-1]
	return last
}

// Notes sorts the notes of a plan by guest, with those about hosts and the cluster last, and removes
// duplicates.
func Notes(notes []*homelabv1.Note) []*homelabv1.Note {
	slices.SortStableFunc(notes, func(a, b *homelabv1.Note) int {
		return cmp.Or(
			-cmp.Compare(min(len(a.GetGuest()), 1), min(len(b.GetGuest()), 1)),
			cmp.Compare(a.GetGuest(), b.GetGuest()),
			cmp.Compare(a.GetHost(), b.GetHost()),
			cmp.Compare(a.GetKind(), b.GetKind()),
			cmp.Compare(a.GetText(), b.GetText()),
		)
	})
	return slices.CompactFunc(notes, func(a, b *homelabv1.Note) bool {
		return a.GetGuest() == b.GetGuest() && a.GetHost() == b.GetHost() && a.GetKind() == b.GetKind() && a.GetText() == b.GetText()
	})
}
