package web

import (
	"context"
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

func newRunRows(records []*controllerv1.RunRecord, now time.Time) []runRow {
	rows := make([]runRow, 0, len(records))
	for _, rec := range records {
		row := runRow{
			Run: rec.GetRun(), Href: fmt.Sprint("/runs/", rec.GetRun()), By: rec.GetBy(), At: formatTime(timeOf(rec.GetStarted()), now),
			State: runState(rec.GetState()), Count: sumText(rec.GetSummary()), What: rec.GetWhat(), Guests: human.Abbreviate(rec.GetGuests(), 3),
		}
		if rec.GetEnded() != nil {
			row.Took = formatDuration(rec.GetEnded().AsTime().Sub(timeOf(rec.GetStarted())))
		}
		rows = append(rows, row)
	}
	return rows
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

// runView is one run with a bar for each step.
type runView struct {
	runRow
	Running         bool
	Over, Total, Of int
	Waits, Slowest  string
	Groups          []stepGroup
	Notes           []runNote
	Stop            bool   // whether this page can stop the run
	Goal            string // the id of the run's goal; empty for none
	NextPhase       int64  // the run that continues the goal; 0 for none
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

func (s *site) buildRunView(r *http.Request, _ *report) (any, error) {
	n, err := strconv.ParseInt(r.PathValue("run"), 10, 64)
	if err != nil || n < 1 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no run %q", r.PathValue("run"))
	}
	log, err := s.runLog(r.Context(), n)
	if err != nil {
		return nil, err
	}
	v := newRunView(log, r.URL.Query().Get("step"), s.Now())
	v.Goal = log.record.GetGoalId()
	v.NextPhase = log.record.GetNextRun()
	isOurs := s.started.stopIDOf(n) != ""
	v.Stop = v.Running && s.Admin && (v.Goal != "" || isOurs)
	return v, nil
}

// runLog returns the log of run n: the watcher's copy if it follows that run, or else from the controller.
func (s *site) runLog(ctx context.Context, n int64) (*runLog, error) {
	if now, _ := s.watch.current(); now.run != nil && now.run.record.GetRun() == n {
		return now.run, nil
	}
	return readRun(ctx, s.Client, n)
}

func newRunView(log *runLog, open string, now time.Time) *runView {
	rec := log.record
	v := &runView{
		runRow: newRunRows([]*controllerv1.RunRecord{rec}, now)[0], Running: rec.GetState() == stateRunning, Waits: log.waits,
		Over: log.countEnded(), Total: log.countPlanned(), Notes: log.notes,
	}
	v.Of = max(v.Total, 1)
	begin, end := timeRange(log, now)
	if v.Running {
		v.Took = formatDuration(now.Sub(timeOf(rec.GetStarted())).Truncate(time.Second))
	}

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

		g := &v.Groups[groups[s.about]]
		g.Steps = append(g.Steps, newStepRow(s, begin, end, now, rec.GetRun(), open))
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
	row := stepRow{ID: s.id, Name: s.name, Title: s.title, State: runState(s.state), Calls: len(s.calls)}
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
	row.Href = page + "?step=" + url.QueryEscape(s.id) + "#calls"
	if open == s.id {
		row.Shown = slices.Clip(s.calls)
		row.Href = page
	}
	return row
}
