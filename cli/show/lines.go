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

// Lines tells a run in plain lines, for logs and --verbose.
type Lines struct {
	Printer Printer
	Story   *Story
	verbose bool
	pace    Pace
}

// Close implements View.
func (l *Lines) Close() {}

// Event implements View.
func (l *Lines) Event(e *homelabv1.Event, changed bool) {
	line := l.line(e, changed)
	if line == "" {
		return
	}
	at, wide := e.GetTime().AsTime().Local().Format("15:04:05"), l.Story.wide
	if e.GetHost() == "" && e.GetGuest() == "" {
		fmt.Fprintf(l.Printer.Out, "%s  %s\n", at, line)
		return
	}
	fmt.Fprintf(l.Printer.Out, "%s  %-*s  %-*s  %s\n", at, wide[0], e.GetGuest(), wide[1], l.host(e), strings.ReplaceAll(line, "\n", "\n    "))
}

// host is where the guest of an event is. A step on a guest's membership runs through another member,
// often on another host: only a command that ran there is shown with it.
func (l *Lines) host(e *homelabv1.Event) string {
	if e.GetGuest() == "" || e.GetKind() == homelabv1.EventKind_EVENT_KIND_CALL {
		return e.GetHost()
	}
	return l.Story.home(e.GetGuest(), e.GetHost())
}

// line is what is said of an event; empty for nothing.
func (l *Lines) line(e *homelabv1.Event, changed bool) string {
	step := l.Story.steps[e.GetStep()]
	style := action.Of(step.GetAction())
	about := ""
	if OnImage(step) {
		about = " " + imageObject(step)
	}
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		l.pace.Begin(e)
		if by := step.GetThrough(); by != "" && by != step.GetGuest() && step.GetGuest() != "" {
			about += "  through " + by
		}
		if d := e.GetExpected().AsDuration(); d >= time.Second {
			about += "  (" + terminal.Clock(d) + " last time)"
		}
		return style.ColumnPhase() + about
	case homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS:
		if OnImage(step) && !l.pace.Due(e) {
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

// Pace holds back what is told again every second: how far a transfer has come
// needs a line now and then.
type Pace struct {
	told map[string]time.Time // step -> when something was said of it last
}

// paceOf is how much time there is between two lines at least.
const paceOf = 10 * time.Second

// Begin says that something is told of a step now.
func (p *Pace) Begin(e *homelabv1.Event) {
	if p.told == nil {
		p.told = map[string]time.Time{}
	}
	p.told[e.GetStep()] = terminal.Time(e.GetTime())
}

// Due says whether something may be told of a step again, and starts again then.
func (p *Pace) Due(e *homelabv1.Event) bool {
	if terminal.Time(e.GetTime()).Sub(p.told[e.GetStep()]) < paceOf {
		return false
	}
	p.Begin(e)
	return true
}

// Summary implements View.
func (l *Lines) Summary(s *homelabv1.Summary, took time.Duration) { l.Printer.tell(l.Story, s, took) }

// CallLine is one call as --verbose shows it, secrets masked by who made it.
func CallLine(c *homelabv1.Call) string {
	var b strings.Builder
	b.WriteString("$ " + sh.Typed(append([]string{c.GetProgram()}, c.GetArgs()...)))
	fmt.Fprintf(&b, "   exit %d, %.1f s", c.GetExit(), c.GetTook().AsDuration().Seconds())
	if c.GetError() != "" {
		b.WriteString(": " + c.GetError())
	}
	return b.String()
}

// View is how a run is shown: JSON lines, plain lines, or a live picture. It is
// told of an event after the story was, and whether that changed what is seen.
type View interface {
	Event(e *homelabv1.Event, changed bool)
	Summary(s *homelabv1.Summary, took time.Duration)
	// Close ends what moves; it may be called twice.
	Close()
}

// NewShow begins to show a run as the terminal and its format want it.
func (a Printer) NewShow(s *Story, verbose bool) View {
	switch {
	case a.Format != "table":
		return &JSONLines{Out: a.Out, YAML: a.Format == "yaml"}
	case a.OutIsTerm && !verbose:
		return &liveShow{a: a, story: s}
	}
	return &Lines{Printer: a, Story: s, verbose: verbose}
}
