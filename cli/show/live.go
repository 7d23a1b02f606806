package show

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"
	"golang.org/x/term"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// liveView redraws one line for each guest during a run, and one for each image that a host is working on. It
// erases the lines when it is closed.
type liveView struct {
	printer Printer
	state   *RunState
	screen  *mpb.Progress // nil until there is something to show
	bars    []*mpb.Bar
	closed  bool
}

// redrawInterval is the refresh interval.
const redrawInterval = 200 * time.Millisecond

// open starts the display, with one line for each guest and one for the total, as far as the screen has room.
func (l *liveView) open() {
	lines := len(l.state.order) + 1
	if f, ok := l.printer.Out.(interface{ Fd() uintptr }); ok {
		// One row stays for the cursor.
		if _, rows, err := term.GetSize(int(f.Fd())); err == nil && rows > 2 {
			lines = min(lines, rows-1)
		}
	}
	l.screen = mpb.New(mpb.WithOutput(l.printer.Out), mpb.WithRefreshRate(redrawInterval), mpb.WithAutoRefresh())
	for i := range lines {
		l.bars = append(l.bars, l.screen.New(0, mpb.NopStyle(), mpb.BarRemoveOnComplete(),
			mpb.PrependDecorators(decor.Any(func(st decor.Statistics) string {
				return l.render(st.AvailableWidth-1, lines)[i]
			}))))
	}
}

// render returns all lines, each at most width wide.
func (l *liveView) render(width, lines int) []string {
	s := l.state
	now := l.printer.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	var keys []string
	for _, key := range s.order {
		// An image has a line only while it is being worked on, or has failed. The final report shows its result.
		if g := s.guests[key]; g.image == "" || g.phase != "" || g.failed != "" {
			keys = append(keys, key)
		}
	}

	hidden := 0
	if len(keys) > lines-1 {
		// If not all lines fit, show the active guests first.
		keys = slices.Clone(keys)
		slices.SortStableFunc(keys, func(a, b string) int { return s.urgency(s.guests[a]) - s.urgency(s.guests[b]) })
		for _, key := range keys[lines-1:] {
			if s.guests[key].image == "" {
				hidden++
			}
		}
		keys = keys[:lines-1]
	}

	var text []string
	for _, key := range keys {
		text = append(text, l.guestLine(s.guests[key], now, width))
	}
	text = append(text, s.summaryLine(now, hidden, width))
	for len(text) < lines {
		text = append(text, "")
	}
	return text
}

func (s *RunState) urgency(g *Progress) int {
	switch {
	case g.phase != "":
		return 0
	case g.failed != "":
		return 1
	case !s.isFinished(g):
		return 2
	}
	return 3
}

// PhaseWidth fits every phase and most outcomes.
const PhaseWidth = 10

// guestLine returns a guest's line: name, host, phase, what it waits for, and the time.
func (l *liveView) guestLine(g *Progress, now time.Time, width int) string {
	s := l.state
	phase := g.phase
	text := g.text
	clock := ""
	colour := ""
	switch {
	case g.failed != "" || s.isFinished(g):
		phase, colour, text = g.outcome()
		if !g.begun.IsZero() {
			clock = terminal.FormatElapsed(g.end.Sub(g.begun))
		}
	case phase == "":
		phase = "waiting"
		text = s.waitText(g)
	case g.image != "": // a transfer's text has its own estimate
		clock = terminal.FormatElapsed(now.Sub(g.since))
	default:
		clock = elapsedText(now.Sub(g.since), g.expected, g.timeout)
	}

	text = human.FirstLine(text) // the final report shows the other lines
	start := fmt.Sprintf("%-*s  %-*s  ", s.widths[0], g.name(), s.widths[1], g.hostColumn())
	line := fitLine(fmt.Sprintf("%s%-*s %s", start, PhaseWidth, phase, text), clock, width)
	if colour != "" && strings.HasPrefix(line, start+phase) {
		line = start + l.printer.Paint(colour, phase) + line[len(start)+len(phase):]
	}
	return line
}

// elapsedText formats the elapsed time with the duration from an earlier run. If that is unknown or exceeded, it shows
// the timeout instead.
func elapsedText(elapsed, expected, timeout time.Duration) string {
	clock := terminal.FormatElapsed(elapsed)
	switch {
	case expected >= max(elapsed, time.Second):
		return clock + " / ~" + terminal.FormatElapsed(expected)
	case timeout > 0:
		return clock + " / max " + terminal.FormatElapsed(timeout)
	}
	return clock
}

func (s *RunState) summaryLine(now time.Time, hidden, width int) string {
	line := "--"
	clock := ""
	if !s.started.IsZero() {
		line += fmt.Sprintf(" %d of %d steps, %s", len(s.ended), len(s.steps), terminal.FormatElapsed(now.Sub(s.started)))
		if hidden > 0 {
			line += ", " + terminal.Plural(hidden, "more guest", "more guests")
		}
		line += " "
	}
	if s.wait.text != "" {
		clock = elapsedText(now.Sub(s.wait.since), 0, s.wait.timeout)
	}
	return fitLine(line+" "+s.wait.text, clock, width)
}

// fitLine puts left and right on one line of the given width, and truncates left if needed.
func fitLine(left, right string, width int) string {
	runes := []rune(strings.TrimRight(left, " "))
	room := width
	if right != "" {
		room -= len([]rune(right)) + 1
	}
	if len(runes) > room && room > 3 {
		runes = append(runes[:room-3], []rune("...")...)
	}
	if right == "" {
		return string(runes)
	}
	return string(runes) + strings.Repeat(" ", max(1, width-len(runes)-len([]rune(right)))) + right
}

// ShowEvent implements View.
func (l *liveView) ShowEvent(e *homelabv1.Event, _ bool) {
	// A run without steps ends before anything could be read, unless it waits.
	worth := len(l.state.steps) > 0 || e.GetKind() == homelabv1.EventKind_EVENT_KIND_WAITING
	if l.screen == nil && worth && !l.closed {
		l.open()
	}
	if len(l.bars) > 0 && isStepWarning(e) {
		l.printer.printWarning(l.screen, e.GetGuest(), e.GetText())
	}
}

// Close implements View.
func (l *liveView) Close() {
	l.closed = true
	// The terminal echoes Ctrl-C as "^C", which moves the cursor. The table is only erased fully from the first column.
	if f, ok := l.printer.Out.(*os.File); ok && len(l.bars) > 0 {
		fmt.Fprint(f, "\r")
	}

	for _, b := range l.bars {
		b.Abort(true)
	}
	l.bars = nil
	if l.screen != nil {
		l.screen.Wait()
	}
}

// ShowSummary implements View.
func (l *liveView) ShowSummary(s *homelabv1.Summary, took time.Duration) {
	l.printer.printReport(l.state, s, took)
}
