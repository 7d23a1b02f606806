package web

import (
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

// rebootingHost returns the host whose planned reboot the request is waiting for, or "". A later phase begins its plan only when
// that host is back.
func (logs phaseLogs) rebootingHost(now time.Time) string {
	if len(logs) == 0 || logs.records().State(now) != stateRunning {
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
