package show

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// Timeline collects when the steps of a run ran, and draws a bar for each.
type Timeline struct {
	steps []timedStep
}

type timedStep struct {
	id, about, verb string
	start, end      time.Time
}

// RecordEvent records an event of the run.
func (t *Timeline) RecordEvent(e *homelabv1.Event) {
	at := e.GetTime().AsTime()
	i := slices.IndexFunc(t.steps, func(s timedStep) bool { return s.id == e.GetStep() })
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		verb, rest, _ := strings.Cut(e.GetStep(), "/")
		if i < 0 {
			t.steps = append(t.steps, timedStep{id: e.GetStep(), about: cmp.Or(e.GetGuest(), strings.ReplaceAll(rest, "/", " ")), verb: verb, start: at})
		}
	case homelabv1.EventKind_EVENT_KIND_STEP_DONE, homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
		if i >= 0 {
			t.steps[i].end = at
		}
	default:
	}
}

// Print draws the bars within columns, and names the slowest step. It prints nothing for a single step.
func (t *Timeline) Print(out io.Writer, columns int) {
	steps := xslices.Without(t.steps, func(s timedStep) bool { return s.end.IsZero() })
	if len(steps) < 2 {
		return
	}
	slices.SortStableFunc(steps, func(a, b timedStep) int { return a.start.Compare(b.start) })

	begin := steps[0].start
	end := steps[0].end
	slowest := steps[0]
	wide := 0
	for _, s := range steps {
		if s.end.After(end) {
			end = s.end
		}
		if s.end.Sub(s.start) > slowest.end.Sub(slowest.start) {
			slowest = s
		}
		wide = max(wide, len(s.about)+1+len(s.verb))
	}

	whole := max(end.Sub(begin), time.Millisecond)
	room := max(columns-wide-10, 10)
	column := func(at time.Time) int { return int(at.Sub(begin) * time.Duration(room) / whole) }
	fmt.Fprintln(out)
	for _, s := range steps {
		from := min(column(s.start), room-1)
		bar := strings.Repeat(" ", from) + strings.Repeat("=", max(1, column(s.end)-from))
		fmt.Fprintf(out, "%-*s  %-*s  %s\n", wide, s.about+" "+s.verb, room, bar, ShortDuration(s.end.Sub(s.start)))
	}
	fmt.Fprintf(out, "slowest: %s %s, %s\n", slowest.verb, slowest.about, ShortDuration(slowest.end.Sub(slowest.start)))
}
