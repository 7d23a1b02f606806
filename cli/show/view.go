package show

import (
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// View shows a run: as JSON lines, as plain lines, or as a live display. ShowEvent gets each event after the RunState has recorded it,
// and whether the event changed anything visible.
type View interface {
	ShowEvent(e *homelabv1.Event, changed bool)
	ShowSummary(s *homelabv1.Summary, took time.Duration)
	// Close stops any animation. It may be called twice.
	Close()
}

// NewView returns the View that suits the terminal and the output format.
func (pr Printer) NewView(s *RunState) View {
	switch {
	case pr.Format != "table":
		return &JSONLines{Out: pr.Out, YAML: pr.Format == "yaml", state: s}
	case pr.OutIsTerm && !pr.verbose:
		return &liveView{printer: pr, state: s}
	}
	return pr.newLines(s)
}

func (pr Printer) newLines(s *RunState) *Lines {
	return &Lines{Printer: pr, State: s, lastProgress: map[string]string{}, delayed: map[string]*time.Timer{}}
}
