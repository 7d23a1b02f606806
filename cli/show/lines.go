package show

import (
	"fmt"
	"strings"
	"time"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/sh"
)

// Lines shows a run as plain lines, for logs and --verbose.
type Lines struct {
	Printer  Printer
	Story    *Story
	verbose  bool
	throttle Throttle
}

// Close implements View.
func (l *Lines) Close() {}

// Event implements View.
func (l *Lines) Event(e *homelabv1.Event, changed bool) {
	line := l.line(e, changed)
	if line == "" {
		return
	}
	at, wide := e.GetTime().AsTime().Local().Format("15:04:05"), l.Story.widths
	if e.GetHost() == "" && e.GetGuest() == "" {
		fmt.Fprintf(l.Printer.Out, "%s  %s\n", at, line)
		return
	}
	fmt.Fprintf(l.Printer.Out, "%s  %-*s  %-*s  %s\n", at, wide[0], e.GetGuest(), wide[1], l.host(e), strings.ReplaceAll(line, "\n", "\n    "))
}

// host returns the host of an event's guest. A step on a guest's membership runs through another member, often on
// another host. Only the commands that ran there show that host.
func (l *Lines) host(e *homelabv1.Event) string {
	if e.GetGuest() == "" || e.GetKind() == homelabv1.EventKind_EVENT_KIND_CALL {
		return e.GetHost()
	}
	return l.Story.home(e.GetGuest(), e.GetHost())
}

// line returns the text for an event, or "" if the event is not shown.
func (l *Lines) line(e *homelabv1.Event, changed bool) string {
	step := l.Story.steps[e.GetStep()]
	style := action.Of(step.GetAction())
	about := ""
	if OnImage(step) {
		about = " " + imageObject(step)
	}
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		l.throttle.Begin(e)
		if by := step.GetThrough(); by != "" && by != step.GetGuest() && step.GetGuest() != "" {
			about += "  through " + by
		}
		if d := e.GetExpected().AsDuration(); d >= time.Second {
			about += "  (" + terminal.Clock(d) + " last time)"
		}
		return style.ColumnPhase() + about
	case homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS:
		if OnImage(step) && !l.throttle.Due(e) {
			return ""
		}
		if changed {
			return strings.TrimSpace(e.GetPhase() + about + "  " + e.GetText())
		}
	case homelabv1.EventKind_EVENT_KIND_STEP_DONE:
		return style.Done + about + "  " + terminal.Clock(e.GetTook().AsDuration())
	case homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
		return "failed  " + e.GetText()
	case homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:
		if changed || l.verbose {
			return "skipped  " + e.GetText()
		}
	case homelabv1.EventKind_EVENT_KIND_WAITING:
		if !changed {
			return ""
		}
		line := "waiting  " + strings.TrimPrefix(e.GetText(), "waiting: ")
		if e.GetLimit() != nil {
			line += "; until " + e.GetTime().AsTime().Add(e.GetLimit().AsDuration()).Local().Format("15:04:05") + " at the latest"
		}
		return line
	case homelabv1.EventKind_EVENT_KIND_CALL:
		if l.verbose {
			return CallLine(e.GetCall())
		}
	}
	return ""
}

// Throttle limits the progress lines of a step. A transfer reports every second, but needs a line only now and
// then.
type Throttle struct {
	last map[string]time.Time // the time of the last line, by step
}

// throttleInterval is the minimum time between two progress lines of a step.
const throttleInterval = 10 * time.Second

// Begin notes that a line of the step is printed now.
func (p *Throttle) Begin(e *homelabv1.Event) {
	if p.last == nil {
		p.last = map[string]time.Time{}
	}
	p.last[e.GetStep()] = terminal.Time(e.GetTime())
}

// Due reports whether the step's next progress line may be printed, and resets its timer.
func (p *Throttle) Due(e *homelabv1.Event) bool {
	if terminal.Time(e.GetTime()).Sub(p.last[e.GetStep()]) < throttleInterval {
		return false
	}
	p.Begin(e)
	return true
}

// Summary implements View.
func (l *Lines) Summary(s *homelabv1.Summary, took time.Duration) { l.Printer.report(l.Story, s, took) }

// CallLine formats a call for --verbose. The agent has masked its secrets.
func CallLine(c *homelabv1.Call) string {
	var b strings.Builder
	b.WriteString("$ " + sh.Typed(append([]string{c.GetProgram()}, c.GetArgs()...)))
	fmt.Fprintf(&b, "   exit %d, %.1f s", c.GetExit(), c.GetTook().AsDuration().Seconds())
	if c.GetError() != "" {
		b.WriteString(": " + c.GetError())
	}
	return b.String()
}
