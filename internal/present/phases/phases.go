// Package phases joins the runs of one request, so that the terminal, the dashboard and the audit log show that request once.
package phases

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	// AllRuns is more than the number of runs that a controller keeps.
	AllRuns = 200
	// NextTimeout is how long the next phase may take to begin, unless its goal is known to continue.
	NextTimeout = 10 * time.Second
)

// These are the controller's words for the states of a run.
const (
	running     = "running"
	done        = "done"
	partial     = "partial"
	interrupted = "interrupted"
)

// Phases are the runs that one confirmation has started, oldest first. Most confirmations start one run.
type Phases []*controllerv1.RunRecord

// Group groups runs by their confirmation. Both the runs and the result are sorted from the newest.
func Group(runs []*controllerv1.RunRecord) []Phases {
	var groups []Phases
	for _, r := range runs {
		i := slices.IndexFunc(groups, func(later Phases) bool {
			return r.GetNextRun() == later[0].GetRun() || (r.GetGoalId() != "" && r.GetGoalId() == later[0].GetGoalId())
		})
		if i < 0 {
			groups = append(groups, Phases{r})
		} else {
			groups[i] = slices.Insert(groups[i], 0, r)
		}
	}
	return groups
}

// Find returns the phases among runs of the request that has a run, or nil.
func Find(runs []*controllerv1.RunRecord, run int64) Phases {
	for _, group := range Group(runs) {
		if group.Has(run) {
			return group
		}
	}
	return nil
}

// Last returns the newest phase.
func (p Phases) Last() *controllerv1.RunRecord { return p[len(p)-1] }

// Has reports whether a run is one of the phases.
func (p Phases) Has(run int64) bool {
	return slices.ContainsFunc(p, func(r *controllerv1.RunRecord) bool { return r.GetRun() == run })
}

// State returns the state of the whole request.
func (p Phases) State(now time.Time) string {
	last := p.Last()
	nextBegins := last.GetNextRun() != 0 && now.Sub(last.GetEnded().AsTime()) < NextTimeout
	switch {
	case nextBegins, last.GetGoalContinues():
		return running
	case last.GetState() == done && last.GetNextRun() != 0:
		return interrupted
	}
	return p.Result()
}

// Result returns the state of a request that has no further phase. A phase that only starts the guests again does not change it.
func (p Phases) Result() string {
	if state := p.Last().GetState(); state == running || (state != done && !p.Last().GetReturns()) {
		return state
	}
	for i, r := range p[:len(p)-1] {
		if r.GetState() != done && !isRepeatedBy(r, p[i+1]) {
			return r.GetState()
		}
	}
	return p.Last().GetState()
}

// isRepeatedBy reports whether next does the work that a run has left: after a restart of the controller, or as a stronger repair.
func isRepeatedBy(r, next *controllerv1.RunRecord) bool {
	wasResumed := r.GetNextRun() == 0
	sharesGuest := slices.ContainsFunc(r.GetGuests(), func(name string) bool { return slices.Contains(next.GetGuests(), name) })
	waitedForAPI := r.GetState() == partial && r.GetSummary().GetContinues() && countUndone(r.GetSummary()) == 0
	return wasResumed || waitedForAPI || (sharesGuest && next.GetTitle() == "")
}

func countUndone(s *homelabv1.Summary) int32 { return s.GetFailed() + s.GetSkipped() + s.GetRefused() }

// Summary adds up the summaries of the phases. The steps that only start the guests again do not count. It returns nil if no phase has ended.
func (p Phases) Summary() *homelabv1.Summary {
	if len(p) == 1 {
		return p[0].GetSummary()
	}

	all := &homelabv1.Summary{} // what one phase leaves unchanged, another may change
	var took time.Duration
	for _, r := range p {
		sum := r.GetSummary()
		all.MutatingCalls += sum.GetMutatingCalls()
		took += sum.GetTook().AsDuration()
		if !r.GetReturns() || p[0].GetReturns() {
			all.Done += sum.GetDone()
			all.Failed += sum.GetFailed()
			all.Refused += sum.GetRefused()
			all.Skipped += sum.GetSkipped()
		}
	}
	all.Took = durationpb.New(took)
	return all
}
