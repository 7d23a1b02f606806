package show

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/sys/sh"
)

// Lines shows a run as plain lines, for logs and --verbose. A guest gets a line for its result, and for a step that
// destroys, fails or lasts long. A step on a host or a download gets a line when it starts, and more if it lasts. With
// verbose, every step gets all its lines.
type Lines struct {
	Printer      Printer
	State        *RunState
	whole        *RunState // has the columns and the hosts of guests if State is one of several phases; else nil
	mu           sync.Mutex
	throttle     Throttle
	lastProgress map[string]string      // by step: its last progress line, without durations
	delayed      map[string]*time.Timer // by step: the timer that prints its next progress line
}

// Close implements View.
func (l *Lines) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for step := range l.delayed {
		l.cancelDelayedProgress(step)
	}
}

// ShowEvent implements View.
func (l *Lines) ShowEvent(e *homelabv1.Event, changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS:
		l.printProgress(e)
		return
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		l.throttle.RecordLine(e)
		if l.isQuietStep(l.State.steps[e.GetStep()]) {
			l.printProgress(e)
			return
		}
	case homelabv1.EventKind_EVENT_KIND_STEP_DONE, homelabv1.EventKind_EVENT_KIND_STEP_FAILED, homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:
		l.cancelDelayedProgress(e.GetStep())
	}

	if word, text := l.line(e, changed); word != "" {
		l.print(e, word, text)
	}
	if word, took := l.State.resultAt(e); word != "" && !l.Printer.verbose {
		l.print(e, word, terminal.FormatElapsed(took))
	}
}

// isQuietStep reports whether a step gets a line only if it fails or lasts long.
func (l *Lines) isQuietStep(step *homelabv1.Step) bool {
	preparesGuest := step.GetAction() == homelabv1.Action_ACTION_TEMPLATE || step.GetAction() == homelabv1.Action_ACTION_ALLOW
	routine := step.GetGuest() != "" || preparesGuest || outline.IsDownload(step.GetAction())
	return routine && !l.Printer.verbose && !action.Destroys(step)
}

// longStep is how long a quiet step runs before it gets a line, and the minimum time between its lines.
const longStep = 30 * time.Second

// printProgress prints what a step is doing, if that is new. A text that comes too early is printed later unless another
// replaces it, because a step that is stuck may send nothing more.
func (l *Lines) printProgress(e *homelabv1.Event) {
	id := e.GetStep()
	step := l.State.steps[e.GetStep()]
	word := cmp.Or(e.GetPhase(), actionInfo(step).Phase) + imageSuffix(step)
	state := withoutDurations(word + e.GetText())
	say := func(e *homelabv1.Event) {
		l.lastProgress[id] = state
		l.throttle.RecordLine(e)
		l.print(e, word, e.GetText())
	}

	l.cancelDelayedProgress(id)
	wait := l.throttle.Remaining(e)
	if l.isQuietStep(step) {
		wait = l.throttle.timeLeft(longStep, e)
	}

	switch {
	case state == l.lastProgress[id]:
	case step == nil && !l.Printer.verbose: // a detail of another step, such as the copy of a snapshot
	case wait <= 0, l.Printer.verbose && !outline.IsImageStep(step):
		say(e)
	default:
		late := proto.CloneOf(e)
		late.Time = timestamppb.New(e.GetTime().AsTime().Add(wait))
		var timer *time.Timer
		timer = time.AfterFunc(wait, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.delayed[id] == timer {
				say(late)
			}
		})
		l.delayed[id] = timer
	}
}

// cancelDelayedProgress cancels the progress line that is delayed for a step.
func (l *Lines) cancelDelayedProgress(step string) {
	if timer := l.delayed[step]; timer != nil {
		timer.Stop()
		delete(l.delayed, step)
	}
}

func (l *Lines) print(e *homelabv1.Event, word, text string) {
	start := e.GetTime().AsTime().Local().Format("15:04:05") + "  "
	if e.GetHost() != "" || e.GetGuest() != "" {
		wide := cmp.Or(l.whole, l.State).columnWidths()
		start += fmt.Sprintf("%-*s  %-*s  ", wide[0], e.GetGuest(), wide[1], l.host(e))
	}
	l.Printer.Println(LogLine(l.Printer.Terminal, e, start+word+"  ", text))
}

// LogLine returns start followed by the text of an event. It wraps the text, except that of a command or an error,
// which people copy and search for.
func LogLine(term *terminal.Terminal, e *homelabv1.Event, start, text string) string {
	if kind := e.GetKind(); kind == homelabv1.EventKind_EVENT_KIND_CALL || kind == homelabv1.EventKind_EVENT_KIND_STEP_FAILED {
		return strings.TrimRight(strings.ReplaceAll(start+text, "\n", "\n    "), " ")
	}
	return strings.TrimRight(term.WrapAfter(start, text), " ")
}

// host returns the host of an event's guest. A step on a guest's cluster membership runs through another node, often on
// another host. Only the commands that ran there show that host.
func (l *Lines) host(e *homelabv1.Event) string {
	if e.GetGuest() == "" || e.GetKind() == homelabv1.EventKind_EVENT_KIND_CALL {
		return e.GetHost()
	}
	return cmp.Or(l.whole, l.State).hostOfGuest(e.GetGuest(), e.GetHost())
}

// imageSuffix names the image or template of a step, after a blank. It returns "" for other steps.
func imageSuffix(step *homelabv1.Step) string {
	if outline.IsImageStep(step) {
		return " " + outline.ImageObject(step)
	}
	return ""
}

// line returns the word and the text for an event. The word is "" if the event is not shown.
func (l *Lines) line(e *homelabv1.Event, changed bool) (word, text string) {
	step := l.State.steps[e.GetStep()]
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_RUN_STARTED:
		if outline.HasOnlyDownloads(slices.Collect(maps.Values(l.State.steps))) {
			return "downloading the updates", ""
		}
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		if by := step.GetThrough(); by != "" && by != step.GetGuest() && step.GetGuest() != "" {
			text = "through " + by + "  "
		}
		if d := e.GetExpected().AsDuration(); d >= throttleInterval || (l.Printer.verbose && d >= time.Second) {
			text += "(" + terminal.FormatElapsed(d) + " last time)"
		}
		return actionInfo(step).Phase + imageSuffix(step), text
	case homelabv1.EventKind_EVENT_KIND_STEP_DONE:
		if took := e.GetTook().AsDuration(); (took >= throttleInterval && !l.isQuietStep(step)) || l.Printer.verbose {
			return actionInfo(step).Done + imageSuffix(step), terminal.FormatElapsed(took)
		}
	case homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
		return "failed", e.GetText()
	case homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:
		if changed || l.Printer.verbose {
			return "skipped", e.GetText()
		}
	case homelabv1.EventKind_EVENT_KIND_WAITING:
		text = words.WaitReason(e)
		if e.GetLimit() != nil {
			deadline := e.GetTime().AsTime().Add(e.GetLimit().AsDuration())
			text += "; times out at " + deadline.Local().Format("15:04:05")
		}
		if changed {
			return "waiting", text
		}
	case homelabv1.EventKind_EVENT_KIND_NOTE:
		if isStepWarning(e) {
			return "warning", e.GetText()
		}
	case homelabv1.EventKind_EVENT_KIND_CALL:
		if l.Printer.verbose {
			return CallLine(e.GetCall()), ""
		}
	}
	return "", ""
}

// isStepWarning reports whether an event is shown at once, because the user may want to stop the run. The report repeats it.
func isStepWarning(e *homelabv1.Event) bool { return e.GetStep() != "" && e.GetNote() == "warning" }

// Throttle limits the progress lines of a step. A transfer reports every second, but needs a line only now and
// then.
type Throttle struct {
	last map[string]time.Time // the time of the last line, by step
}

// throttleInterval is the minimum time between two progress lines of a step.
const throttleInterval = 10 * time.Second

// RecordLine notes that a line of the step is printed now.
func (t *Throttle) RecordLine(e *homelabv1.Event) {
	if t.last == nil {
		t.last = map[string]time.Time{}
	}
	t.last[e.GetStep()] = terminal.Time(e.GetTime())
}

// Remaining returns how long it is from an event until its step may print another progress line.
func (t *Throttle) Remaining(e *homelabv1.Event) time.Duration {
	return t.timeLeft(throttleInterval, e)
}

func (t *Throttle) timeLeft(interval time.Duration, e *homelabv1.Event) time.Duration {
	return interval - min(interval, terminal.Time(e.GetTime()).Sub(t.last[e.GetStep()]))
}

// ShowSummary implements View.
func (l *Lines) ShowSummary(s *homelabv1.Summary, took time.Duration) {
	l.Printer.printReport(l.State, s, took)
}

// CallLine formats a call for --verbose. The agent has masked its secrets.
func CallLine(c *homelabv1.Call) string {
	var b strings.Builder
	b.WriteString("$ " + sh.ReadableLine(append([]string{c.GetProgram()}, c.GetArgs()...)))
	fmt.Fprintf(&b, "   exit %d, %.1f s", c.GetExit(), c.GetTook().AsDuration().Seconds())
	if c.GetError() != "" {
		b.WriteString(": " + c.GetError())
	}
	return b.String()
}

// EvidenceText returns the lines that follow a failed step in the log of a run, each after a line break.
func EvidenceText(all []*homelabv1.Evidence) (text string) {
	for _, e := range all {
		text += "\n    " + strings.ReplaceAll(e.GetTitle()+":\n"+e.GetText(), "\n", "\n    | ")
	}
	return text
}
