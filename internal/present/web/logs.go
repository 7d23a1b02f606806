package web

import (
	"net/http"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/guestos/journal"
)

// logLines is how many lines the page of logs shows.
const logLines = 200

// logsView is the end of a guest's journal, latest first.
type logsView struct {
	Guest, Href        string
	IsK3sNode, OnlyK3s bool
	Lines              []logLine
}

type logLine struct{ At, Text string }

func (v *logsView) title() string { return "Logs of " + v.Guest }

// buildLogsView runs journalctl in a guest. The audit log records each such call, so the page does not update itself.
func (s *site) buildLogsView(r *http.Request, fleet *report) (any, error) {
	if !s.Admin {
		return nil, errdefs.Errorf(errdefs.ErrDenied, "only admins can read a guest's logs")
	}

	name := r.PathValue("guest")
	v := &logsView{Guest: name, Href: guestPage(name), IsK3sNode: fleet.guest(name).GetNodeName() != "", OnlyK3s: r.URL.Query().Has("k3s")}
	q := journal.Query{Lines: logLines}
	if v.OnlyK3s {
		q.Units = journal.K3sUnits
	}
	var lines []journal.Line
	if err := journal.Read(r.Context(), s.Client, name, q, func(l journal.Line) { lines = append(lines, l) }); err != nil {
		return nil, err
	}

	for _, l := range lines {
		if len(v.Lines) > 0 && l.Continues {
			v.Lines[len(v.Lines)-1].Text += "\n" + l.Text
			continue
		}
		line := logLine{Text: l.Text}
		if !l.At.IsZero() {
			line.At = l.At.Local().Format(time.Stamp)
		}
		v.Lines = append(v.Lines, line)
	}
	slices.Reverse(v.Lines)
	return v, nil
}
