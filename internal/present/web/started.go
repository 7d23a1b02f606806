package web

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// confirmation is what the form of a plan needs to act only once. The plan's digest cannot ensure that, because a restart has
// the same plan again after it has run.
type confirmation struct {
	ID string
	// LatestRun is the number and the state of the latest run when the plan was made.
	LatestRun string
}

// newConfirmation must be called before the plan is made. It ignores routine runs, which change no guest.
func (s *site) newConfirmation(ctx context.Context) (confirmation, error) {
	c := confirmation{ID: rand.Text()}
	resp, err := s.Client.ListRuns(ctx, &controllerv1.ListRunsRequest{})
	for _, r := range resp.GetRuns() {
		if !r.GetRoutine() {
			c.LatestRun = fmt.Sprint(r.GetRun(), "-", r.GetState())
			break
		}
	}
	return c, err
}

// startedRun is a run that a page has started, and the id by which StopGoal stops it. A goal needs none, because its id is in
// the record of its run.
type startedRun struct {
	number int64
	stopID string
	// plan is the page on which it was confirmed.
	plan string
}

// startedRuns holds the runs that pages have started.
type startedRuns struct {
	// confirming is held while a confirmation is handled, so that a second click waits for the run of the first.
	confirming sync.Mutex

	mu             sync.Mutex
	byConfirmation map[string]startedRun
}

func (s *startedRuns) add(confirmationID string, run startedRun) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byConfirmation == nil {
		s.byConfirmation = map[string]startedRun{}
	}
	s.byConfirmation[confirmationID] = run
}

// runOf returns the run that a confirmation has started, or 0.
func (s *startedRuns) runOf(confirmationID string) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byConfirmation[confirmationID].number
}

// find returns the zero value if no page has started a run.
func (s *startedRuns) find(run int64) startedRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, started := range s.byConfirmation {
		if started.number == run {
			return started
		}
	}
	return startedRun{}
}
