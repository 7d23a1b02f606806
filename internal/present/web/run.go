package web

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/present/phases"
	"github.com/homeiac/homelab/internal/text/human"
)

// runRow is one run in the list.
type runRow struct {
	Run                             int64
	Href, What, By, At, Took, Count string
	Guests                          string // those that it had steps for
	State                           state
}

func (s *site) buildRunsView(r *http.Request, _ *report) (any, error) {
	resp, err := s.Client.ListRuns(r.Context(), &controllerv1.ListRunsRequest{Limit: 100})
	if err != nil {
		return nil, err
	}
	return newRunRows(resp.GetRuns(), s.Now()), nil
}

// newRunRows returns one row for each confirmation.
func newRunRows(records []*controllerv1.RunRecord, now time.Time) []runRow {
	var rows []runRow
	for _, p := range phases.Group(records) {
		rows = append(rows, newRunRow(p, now))
	}
	return rows
}

func newRunRow(p phases.Phases, now time.Time) runRow {
	first := p[0]
	row := runRow{
		Run: first.GetRun(), Href: fmt.Sprint("/runs/", first.GetRun()), By: first.GetBy(), At: formatTime(timeOf(first.GetStarted()), now),
		State: runState(p.State(now)), What: first.GetWhat(),
	}

	var guests []string
	for _, r := range p {
		guests = append(guests, r.GetGuests()...)
	}
	row.Guests = human.Abbreviate(slices.Compact(slices.Sorted(slices.Values(guests))), 3)
	row.Count = sumText(p.Summary())

	if row.State.Word != stateRunning {
		row.Took = formatDuration(timeOf(p.Last().GetEnded()).Sub(timeOf(first.GetStarted())))
	}
	return row
}

// sumText returns the counts of a run's steps.
func sumText(s *homelabv1.Summary) string {
	var parts []string
	for _, part := range []struct {
		n    int32
		word string
	}{{s.GetDone(), "done"}, {s.GetFailed(), "failed"}, {s.GetRefused(), "refused"}, {s.GetSkipped(), "skipped"}, {s.GetUnchanged(), "unchanged"}} {
		if part.n > 0 {
			parts = append(parts, fmt.Sprint(part.n, " ", part.word))
		}
	}
	return strings.Join(parts, ", ")
}

// runView is what one confirmation has started, with a bar for each step.
type runView struct {
	runRow
	Running bool
	Phases  []phaseView
	Reboots string // the host that is rebooting; empty for none
	Stop    bool   // whether this page can stop the run
	Goal    string // the id of the run's goal; empty for none
	Again   string // the page that plans the rest after a failure; empty if the dashboard has none
}

// phaseView is one run. Title is empty if it is the only phase.
type phaseView struct {
	Run                  int64
	Title                string
	State                state
	Running              bool
	Over, Total, Percent int
	Waits, Slowest       string
	Failure              string // why the run has failed before it had a plan
	Groups               []stepGroup
	Notes                []runNote
}

func (v *runView) title() string { return fmt.Sprint("Run ", v.Run) }

// stepGroup holds the steps of one guest or image.
type stepGroup struct {
	Name, Href string
	Steps      []stepRow
}

// stepRow is one step; X and Width place its bar, in thousandths of the run.
type stepRow struct {
	ID, Name, Title, Text, More, Took string
	State                             state
	X, Width                          int
	Calls                             int
	Href                              string
	Shown                             []runCall // the calls, if the user has opened this step
}

func (s *site) buildRunView(r *http.Request, fleet *report) (any, error) {
	n, err := strconv.ParseInt(r.PathValue("run"), 10, 64)
	if err != nil || n < 1 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no run %q", r.PathValue("run"))
	}

	known, _ := s.watch.current()
	followed := known.requests.find(n)
	logs := followed
	if !known.isFollowing || followed == nil {
		logs, err = readPhases(r.Context(), s.Client, n, nil)
	}
	if err != nil && fleet.stale && followed != nil {
		logs, err = followed, nil
	}
	if err != nil {
		return nil, err
	}

	now := s.Now()
	if fleet.stale && !known.answered.IsZero() {
		now = known.answered // nobody knows whether the steps have gone on since
	}
	v := newRunView(logs, r.URL.Query().Get("step"), now)
	started := s.started.find(v.Run)
	v.Stop = v.Running && s.Admin && (v.Goal != "" || started.stopID != "")
	if s.Admin && !v.Running && v.State.Word != stateDone {
		v.Again = cmp.Or(fleet.planOfFailedGoal(logs.records()), started.plan)
	}
	return v, nil
}

func newRunView(logs phaseLogs, open string, now time.Time) *runView {
	records := logs.records()
	first := records[0]
	v := &runView{runRow: newRunRow(records, now), Goal: first.GetGoalId(), Reboots: logs.rebootingHost(now)}
	v.Running = v.State.Word == stateRunning
	if v.Running {
		v.Took = formatDuration(now.Sub(timeOf(first.GetStarted())).Truncate(time.Second))
	}

	hasPhases := len(logs) > 1 || first.GetNextRun() != 0 || first.GetTitle() != ""
	for i, log := range logs {
		rec := log.record
		isLast := i == len(logs)-1
		onlyWaited := !log.hasPlan && rec.GetTitle() != ""
		if onlyWaited && !isLast && rec.GetTitle() == records[i+1].GetTitle() {
			continue // the next run is the same phase again
		}

		st := runState(rec.GetState())
		awaitsResumption := rec.GetState() == stateInterrupted && rec.GetNextRun() == 0 && (v.Reboots != "" || (isLast && v.Running))
		if awaitsResumption {
			st = state{"waiting", busy}
		}

		phase := newPhaseView(log, st, open, now)
		if hasPhases {
			phase.Title = human.Join(": ", fmt.Sprint("Phase ", len(v.Phases)+1), rec.GetTitle())
		}
		v.Phases = append(v.Phases, phase)
	}
	return v
}

func newPhaseView(log *runLog, st state, open string, now time.Time) phaseView {
	rec := log.record
	v := phaseView{
		Run: rec.GetRun(), State: st, Running: rec.GetState() == stateRunning, Waits: log.waits,
		Over: log.countDone(), Total: log.countPlanned(), Percent: log.percentDone(), Notes: log.notes,
	}
	if rec.GetState() == stateFailed && !log.hasPlan {
		v.Failure = log.result
	}
	begin, end := timeRange(log, now)

	groups := map[string]int{}
	var slowest *runStep
	for i, s := range log.steps {
		if s.state == "" {
			continue // these are events of a host that only helps with a step
		}
		if _, ok := groups[s.about]; !ok {
			groups[s.about] = len(v.Groups)
			g := stepGroup{Name: s.about}
			if s.guest != "" {
				g.Href = guestPage(s.guest)
			}
			v.Groups = append(v.Groups, g)
		}

		row := newStepRow(s, begin, end, now, rec.GetRun(), open)
		if s.action == homelabv1.Action_ACTION_REBOOT && s.state == stateInterrupted {
			row.State = st // the reboot itself may have stopped the controller
			row.Text = ""
		}
		g := &v.Groups[groups[s.about]]
		g.Steps = append(g.Steps, row)
		if s.state == stateDone && (slowest == nil || s.end.Sub(s.start) > slowest.end.Sub(slowest.start)) {
			slowest = &log.steps[i]
		}
	}

	if slowest != nil && !v.Running && len(log.steps) > 1 {
		v.Slowest = fmt.Sprintf("%s %s, %s", slowest.name, slowest.about, formatDuration(slowest.end.Sub(slowest.start)))
	}
	return v
}

// timeRange returns the time that the bars cover.
func timeRange(log *runLog, now time.Time) (begin, end time.Time) {
	begin = timeOf(log.record.GetStarted())
	end = timeOf(log.record.GetEnded())
	if len(log.steps) > 0 && !log.steps[0].start.IsZero() {
		begin = log.steps[0].start
	}
	if end.IsZero() {
		end = now
	}

	for _, s := range log.steps {
		if s.end.After(end) {
			end = s.end
		}
	}
	if !end.After(begin) {
		end = begin.Add(time.Second)
	}
	return begin, end
}

func newStepRow(s runStep, begin, end, now time.Time, run int64, open string) stepRow {
	row := stepRow{ID: fmt.Sprint(run, "/", s.id), Name: s.name, Title: s.title, State: runState(s.state), Calls: len(s.calls)}
	row.Text, row.More, _ = strings.Cut(s.text, "\n")
	if s.host != "" && s.host != s.about && s.guest == "" {
		row.Name += " on " + s.host
	}

	until := s.end
	if until.IsZero() {
		until = now
	}
	if s.state == stateRunning && s.phase != "" {
		row.State.Word = s.phase
	}
	if s.state != stateSkipped {
		row.Took = formatDuration(until.Sub(s.start))
		if s.state == stateRunning {
			row.Took = formatDuration(until.Sub(s.start).Truncate(time.Second))
		}
	}

	whole := end.Sub(begin)
	row.X = min(max(0, int(1000*s.start.Sub(begin)/whole)), 995)
	row.Width = min(max(5, int(1000*until.Sub(s.start)/whole)), 1000-row.X)

	page := fmt.Sprint("/runs/", run)
	row.Href = page + "?step=" + url.QueryEscape(row.ID) + "#calls"
	if open == row.ID {
		row.Shown = slices.Clip(s.calls)
		row.Href = page
	}
	return row
}
