package engine

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/types/known/durationpb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// progress counts what has become of the steps of a run, and reports it as events.
type progress struct {
	emit func(*homelabv1.Event) // nil until the run has a journal

	// While steps run, the fields below need mu.
	mu               sync.Mutex
	sum              homelabv1.Summary
	succeeded        []*homelabv1.Step
	failed           []*homelabv1.Step
	mayHaveRun       map[*homelabv1.Step]bool // the steps that were sent, unless the agent is known to have changed nothing
	unneeded         int                      // the steps that were skipped, because their guests do not restart
	reboots          map[string]bool          // by guest: its install has said that it needs a reboot
	deferred         map[string]string        // by guest: why its restart is deferred to the next window
	incompleteReason string                   // why the first step failed, or else why the first step was skipped
	abandoned        []string                 // for people: what continues on the hosts after an interruption

	maySkipReboot   bool            // the host's installation may make its reboot unneeded
	rebootSkippedBy *homelabv1.Step // that installation step, if it has
}

func newProgress() *progress {
	return &progress{deferred: map[string]string{}, reboots: map[string]bool{}, mayHaveRun: map[*homelabv1.Step]bool{}}
}

// updateSummary changes the summary, with mu held.
func (pr *progress) updateSummary(change func(*homelabv1.Summary)) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	change(&pr.sum)
}

// isFlawless reports whether nothing has failed, was skipped or was refused.
func (pr *progress) isFlawless() bool {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	return pr.sum.GetFailed()+pr.sum.GetSkipped()+pr.sum.GetRefused() == 0
}

// hasDoneAll reports whether each step of p has succeeded or was not needed. A guest that the plan skips has no step.
func (pr *progress) hasDoneAll(p *homelabv1.Plan) bool {
	return len(pr.succeeded)+pr.unneeded == len(p.GetSteps())
}

// hasDone reports whether one of the actions has succeeded for a guest. The empty name matches any guest.
func (pr *progress) hasDone(guest string, actions ...homelabv1.Action) bool {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	return slices.ContainsFunc(pr.succeeded, func(s *homelabv1.Step) bool {
		return (guest == "" || s.GetGuest() == guest) && slices.Contains(actions, s.GetAction())
	})
}

func (pr *progress) reportSkipped(s *homelabv1.Step, reason string) {
	pr.updateSummary(func(sum *homelabv1.Summary) {
		sum.Skipped++
		pr.incompleteReason = cmp.Or(pr.incompleteReason, reason)
	})
	pr.reportStepEvent(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Phase: action.Of(s.GetAction()).Phase, Text: action.Describe(s) + " was not started: " + reason})
}

// reportStopped reports a step that has begun, and has given way. It counts as skipped.
func (pr *progress) reportStopped(s *homelabv1.Step, cause error) {
	pr.updateSummary(func(sum *homelabv1.Summary) { sum.Skipped++ })
	pr.reportStepEvent(s, &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Phase: action.Of(s.GetAction()).Phase, Text: fmt.Sprintf("%s: %v", action.Describe(s), cause),
	})
}

// reportAbandoned reports a step that was only waiting when its run was interrupted, and what continues without the
// run.
func (pr *progress) reportAbandoned(s *homelabv1.Step, took *durationpb.Duration) {
	i := action.Of(s.GetAction())
	left := fmt.Sprintf("%s continues %s in the background", s.GetGuest(), cmp.Or(i.ContinuingPhase, i.Phase))
	pr.updateSummary(func(sum *homelabv1.Summary) {
		sum.Skipped++
		pr.abandoned = append(pr.abandoned, left)
	})
	pr.reportStepEvent(s, &homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED, Phase: i.Phase, Took: took,
		Text: fmt.Sprintf("%s: %s; %s", action.Describe(s), errAbandoned, left),
	})
}

// reportStepEvent adds an event about a step.
func (pr *progress) reportStepEvent(s *homelabv1.Step, e *homelabv1.Event) {
	e.Step = s.GetId()
	e.Guest = s.GetGuest()
	e.Host = s.GetHost()
	pr.emit(e)
}

func (pr *progress) reportNote(guest string, kind homelabv1.NoteKind, text string) {
	pr.emit(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Guest: guest, Text: text, Note: noteName(kind)})
}

// warnf adds a warning, with the fixes among its arguments. guest may be empty.
func (pr *progress) warnf(guest, format string, args ...any) {
	note := &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Guest: guest, Note: noteName(homelabv1.NoteKind_NOTE_KIND_WARNING)}
	pr.emit(setEventText(note, remediation.Textf(format, args...)))
}

// warn adds a warning about a step, which hlctl repeats at the end of the run.
func (pr *progress) warn(s *homelabv1.Step, text string) {
	pr.reportStepEvent(s, &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Text: text, Note: noteName(homelabv1.NoteKind_NOTE_KIND_WARNING)})
}

// noteName returns a note's kind in lower case: skipped, refused...
func noteName(k homelabv1.NoteKind) string {
	return human.Word(k, "NOTE_KIND_")
}

// setEventText gives an event its text and its fixes.
func setEventText(e *homelabv1.Event, text remediation.Text) *homelabv1.Event {
	e.Text, e.WaysOut = text.Fields()
	return e
}
