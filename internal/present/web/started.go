package web

import "sync/atomic"

// startedRun is a run that a page has started, and the id by which StopGoal stops it. A goal needs none, because its id is in
// the record of its run.
type startedRun struct {
	number int64
	stopID string
}

// latestRun holds the latest startedRun. The fleet has one run at a time, so all earlier ones have ended.
type latestRun struct{ atomic.Pointer[startedRun] }

// stopIDOf returns the id of a run, or "" if no page has started that run.
func (l *latestRun) stopIDOf(run int64) string {
	if started := l.Load(); started != nil && started.number == run {
		return started.stopID
	}
	return ""
}
