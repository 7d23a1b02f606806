package web

import (
	"time"

	"github.com/homeiac/homelab/internal/present/problem"
)

// summary is the state of the fleet that every page shows: in the tab's title and icon, and above its content.
type summary struct {
	Headline state
	Icon     string
	// Loud is set if something needs attention.
	Loud bool
	// Old is the problem that makes the data old, or nil. Since says when the data are from; empty if there are none.
	Old   *problemRow
	Since string
}

var icons = map[problem.Severity]string{
	problem.None: "icon.svg", problem.Info: "icon.svg", problem.Warning: "icon-warning.svg", problem.Critical: "icon-critical.svg",
}

func newSummary(r *report, now time.Time) summary {
	h := problem.HeadlineOf(r.StatusResponse, r.problems)
	s := summary{Headline: state{h.Text, severityClasses[h.Severity]}, Icon: icons[h.Severity], Loud: h.Severity > problem.Info}
	if r.stale {
		row := newProblemRow(r.problems[0], now)
		s.Old = &row
		s.Since = formatTime(r.problems[0].Since, now)
		s.Icon = "icon-old.svg"
	}
	return s
}
