package web

import (
	"cmp"
	"context"
	"slices"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/phases"
)

// rebootTimeout is how long a host's reboot explains that nothing responds. The controller waits as long for a host.
const rebootTimeout = 20 * time.Minute

// phaseLogs are the logs of the runs that one confirmation has started, oldest first.
type phaseLogs []*runLog

// readPhases reads the logs of a run and of its other phases. It takes the events of the runs that had ended from known.
func readPhases(ctx context.Context, client controllerv1.ControllerServiceClient, run int64, known phaseLogs) (phaseLogs, error) {
	resp, err := client.ListRuns(ctx, &controllerv1.ListRunsRequest{Limit: phases.AllRuns})
	if err != nil {
		return nil, err
	}
	records := phases.Find(resp.GetRuns(), run)
	if records == nil { // the controller says why
		records = phases.Phases{{Run: run}}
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

func (logs phaseLogs) records() phases.Phases {
	var records phases.Phases
	for _, log := range logs {
		records = append(records, log.record)
	}
	return records
}

func (logs phaseLogs) last() *runLog { return logs[len(logs)-1] }

// isOpen reports whether the request runs, or waits for its next phase.
func (logs phaseLogs) isOpen(now time.Time) bool {
	return len(logs) > 0 && logs.records().State(now) == stateRunning
}

// rebootingHost returns the host whose planned reboot the request is waiting for, or "". A later phase begins its plan only when
// that host is back.
func (logs phaseLogs) rebootingHost(now time.Time) string {
	if !logs.isOpen(now) {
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

// requestLogs are the logs of several requests, newest first.
type requestLogs []phaseLogs

// find returns the request that has a run, or nil.
func (all requestLogs) find(run int64) phaseLogs {
	if i := slices.IndexFunc(all, func(logs phaseLogs) bool { return logs.records().Has(run) }); i >= 0 {
		return all[i]
	}
	return nil
}

// with returns a copy in which a request has these logs, unless it is known to have a later phase.
func (all requestLogs) with(logs phaseLogs) requestLogs {
	if len(all.find(logs.last().record.GetRun())) > len(logs) {
		return all
	}

	others := slices.DeleteFunc(slices.Clone(all), func(other phaseLogs) bool { return logs.records().Has(other.last().record.GetRun()) })
	all = append(others, logs)
	slices.SortFunc(all, func(a, b phaseLogs) int { return cmp.Compare(b[0].record.GetRun(), a[0].record.GetRun()) })
	return all
}

func (all requestLogs) rebootingHost(now time.Time) (host string) {
	for _, logs := range all {
		host = cmp.Or(host, logs.rebootingHost(now))
	}
	return host
}
