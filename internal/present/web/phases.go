package web

import (
	"context"
	"slices"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

const (
	// allRuns is more than the number of runs that a controller keeps.
	allRuns = 200
	// nextPhaseTimeout is how long the next phase may take to begin, unless its goal is known to continue.
	nextPhaseTimeout = 10 * time.Second
	// rebootTimeout is how long a host's reboot explains that nothing responds. The controller waits as long for a host.
	rebootTimeout = 20 * time.Minute
)

// phases are the runs that one confirmation has started, oldest first. Most confirmations start one run.
type phases []*controllerv1.RunRecord

// groupPhases groups runs by their confirmation. Both the runs and the result are sorted from the newest.
func groupPhases(runs []*controllerv1.RunRecord) []phases {
	var groups []phases
	for _, r := range runs {
		i := slices.IndexFunc(groups, func(later phases) bool {
			return r.GetNextRun() == later[0].GetRun() || (r.GetGoalId() != "" && r.GetGoalId() == later[0].GetGoalId())
		})
		if i < 0 {
			groups = append(groups, phases{r})
		} else {
			groups[i] = slices.Insert(groups[i], 0, r)
		}
	}
	return groups
}

func (p phases) last() *controllerv1.RunRecord { return p[len(p)-1] }

func (p phases) has(run int64) bool {
	return slices.ContainsFunc(p, func(r *controllerv1.RunRecord) bool { return r.GetRun() == run })
}

// state returns the state of the whole request.
func (p phases) state(now time.Time) string {
	last := p.last()
	nextBegins := last.GetNextRun() != 0 && now.Sub(timeOf(last.GetEnded())) < nextPhaseTimeout
	switch {
	case nextBegins, last.GetGoalContinues():
		return stateRunning
	case last.GetState() != stateDone:
		return last.GetState()
	case last.GetNextRun() != 0:
		return stateInterrupted
	}

	// A last phase that only starts the guests again does not make a failed or cancelled update a success.
	for i, r := range p[:len(p)-1] {
		if r.GetState() != stateDone && !isRepeatedBy(r, p[i+1]) {
			return r.GetState()
		}
	}
	return stateDone
}

// isRepeatedBy reports whether next does the work that a run has left: after a restart of the controller, or as a stronger repair.
func isRepeatedBy(r, next *controllerv1.RunRecord) bool {
	wasResumed := r.GetNextRun() == 0
	sharesGuest := slices.ContainsFunc(r.GetGuests(), func(name string) bool { return slices.Contains(next.GetGuests(), name) })
	return wasResumed || (sharesGuest && next.GetTitle() == "")
}

// phaseLogs are the logs of the runs that one confirmation has started, oldest first.
type phaseLogs []*runLog

// readPhases reads the logs of a run and of its other phases. It takes the events of the runs that had ended from known.
func readPhases(ctx context.Context, client controllerv1.ControllerServiceClient, run int64, known phaseLogs) (phaseLogs, error) {
	resp, err := client.ListRuns(ctx, &controllerv1.ListRunsRequest{Limit: allRuns})
	if err != nil {
		return nil, err
	}
	records := phases{{Run: run}} // if it is not listed, the controller says why
	for _, group := range groupPhases(resp.GetRuns()) {
		if group.has(run) {
			records = group
		}
	}

	var logs phaseLogs
	for _, r := range records {
		log := known.withRecord(r)
		if log == nil {
			if log, err = readRun(ctx, client, r.GetRun()); err != nil {
				return nil, err
			}
		}
		logs = append(logs, log)
	}
	return logs, nil
}

// withRecord returns the complete log of a run with its newer record r, or nil if there is no such log.
func (logs phaseLogs) withRecord(r *controllerv1.RunRecord) *runLog {
	for _, log := range logs {
		if log.record.GetRun() == r.GetRun() && log.record.GetEnded() != nil && r.GetEnded() != nil {
			log = log.clone()
			log.record = r
			return log
		}
	}
	return nil
}

func (logs phaseLogs) records() phases {
	var records phases
	for _, log := range logs {
		records = append(records, log.record)
	}
	return records
}

// rebootingHost returns the host whose planned reboot the request is waiting for, or "". A later phase begins its plan only when
// that host is back.
func (logs phaseLogs) rebootingHost(now time.Time) string {
	if len(logs) == 0 || logs.records().state(now) != stateRunning {
		return ""
	}
	for _, log := range slices.Backward(logs) {
		if s := log.rebootStep(); s != nil && now.Sub(s.start) < rebootTimeout {
			return s.host
		}
		if log.hasPlan {
			break
		}
	}
	return ""
}
