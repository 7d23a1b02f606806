package records

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/xslices"
)

// Workload is a workload whose pods a run has terminated, and that was not seen to recover yet. It names Nodes and no guests,
// so it outlasts a rename, a move and a deletion.
type Workload struct {
	workload.ID
	ReadyBefore int      `json:"readyBefore"`
	Nodes       []string `json:"nodes"`
	// MovedAt is when a run last began to terminate the workload's pods.
	MovedAt time.Time `json:"movedAt"`
	// MissingSince is when it was first seen missing although its Nodes were back.
	MissingSince time.Time `json:"missingSince,omitzero"`
	// Overdue says why the workload has not recovered. It is empty until the wait has timed out.
	Overdue string `json:"overdue,omitempty"`
}

// Workloads are the moved workloads of one cluster. Its methods return changed copies.
type Workloads []Workload

func (all Workloads) index(id workload.ID) int {
	return slices.IndexFunc(all, func(w Workload) bool { return w.ID == id })
}

// Messages returns the workloads for an agent.
func (all Workloads) Messages() (messages []*homelabv1.Workload) {
	for _, w := range all {
		messages = append(messages, w.Workload(w.ReadyBefore, w.Nodes))
	}
	return messages
}

// SplitByNode divides the workloads into those that were moved from a Node, and the others.
func (all Workloads) SplitByNode(node string) (own, others Workloads) {
	for _, w := range all {
		if slices.Contains(w.Nodes, node) {
			own = append(own, w)
		} else {
			others = append(others, w)
		}
	}
	return own, others
}

// Add adds workloads whose pods are about to be terminated. A workload that has not recovered from an earlier outage keeps
// its earlier count of Ready pods, or it would seem to have been broken before.
func (all Workloads) Add(moved []*homelabv1.Workload, now time.Time) Workloads {
	all = slices.Clone(all)
	for _, m := range moved {
		i := all.index(workload.IDOf(m))
		if i < 0 {
			i = len(all)
			all = append(all, Workload{ID: workload.IDOf(m)})
		}

		w := &all[i]
		w.ReadyBefore = max(w.ReadyBefore, int(m.GetReadyBefore()))
		nodes := slices.Concat(w.Nodes, m.GetNodes())
		slices.Sort(nodes)
		w.Nodes = slices.Compact(nodes)
		w.MovedAt = now
		w.MissingSince = time.Time{}
	}
	return all
}

// Observe applies the states of the workloads in asked, and drops those that have recovered. A workload that a run has moved
// again since stays unchanged. overdue judges the others, by how long they have been missing.
func (all Workloads) Observe(asked Workloads, states []*homelabv1.WorkloadState, now time.Time, overdue OverdueFunc) Workloads {
	all = slices.Clone(all)
	for _, s := range states {
		id := workload.IDOf(s.GetWorkload())
		i, j := all.index(id), asked.index(id)
		if i < 0 || j < 0 || !all[i].MovedAt.Equal(asked[j].MovedAt) {
			continue
		}

		switch w := &all[i]; s.GetRecovery() {
		case workload.Recovered:
			all = slices.Delete(all, i, i+1)
		case workload.NeedsNode:
			w.MissingSince = time.Time{}
		default:
			if w.MissingSince.IsZero() {
				w.MissingSince = now
			}
			if w.Overdue != "" || overdue(s.GetRecovery(), now.Sub(w.MissingSince)) {
				w.Overdue = s.GetReason()
			}
		}
	}
	return all
}

// OverdueFunc reports whether the wait for a workload that is starting or failing has timed out.
type OverdueFunc func(r homelabv1.Recovery, missingFor time.Duration) bool

// NotOverdue is the OverdueFunc of a run that still waits.
func NotOverdue(homelabv1.Recovery, time.Duration) bool { return false }

// OverdueAfter returns the OverdueFunc for a timeout. A workload that is starting gets extra time.
func OverdueAfter(timeout, extra time.Duration) OverdueFunc {
	return func(r homelabv1.Recovery, missingFor time.Duration) bool {
		if r == workload.Starting {
			return missingFor >= timeout+extra
		}
		return missingFor >= timeout
	}
}

// Accept forgets the workloads that are named NAMESPACE/NAME, so that the next drain protects the pods that are Ready then.
func (all Workloads) Accept(path string) Workloads {
	return xslices.Without(all, func(w Workload) bool { return w.Path() == path })
}

// Missing returns the workloads that are overdue.
func (all Workloads) Missing() (states []*homelabv1.WorkloadState) {
	for _, w := range all {
		if w.Overdue != "" {
			states = append(states, &homelabv1.WorkloadState{Workload: w.Workload(w.ReadyBefore, w.Nodes), Recovery: workload.Failing, Reason: w.Overdue})
		}
	}
	return states
}
