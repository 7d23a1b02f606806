package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// eventLog prints the events of a run as lines of a log. It drops repeated progress texts, which a waiting step
// sends every few seconds.
type eventLog struct {
	term     *terminal.Terminal
	last     map[string]string // the last progress text, by step
	throttle show.Throttle
}

// eventWords are the labels of the kinds of events.
var eventWords = map[homelabv1.EventKind]string{
	homelabv1.EventKind_EVENT_KIND_RUN_STARTED:   "run",
	homelabv1.EventKind_EVENT_KIND_RUN_ENDED:     "ended",
	homelabv1.EventKind_EVENT_KIND_STEP_STARTED:  "started",
	homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS: "",
	homelabv1.EventKind_EVENT_KIND_STEP_DONE:     "done",
	homelabv1.EventKind_EVENT_KIND_STEP_FAILED:   "failed",
	homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:  "skipped",
	homelabv1.EventKind_EVENT_KIND_CALL:          "call",
	homelabv1.EventKind_EVENT_KIND_WAITING:       "waiting",
}

func (t *eventLog) printEvent(e *homelabv1.Event) {
	word, ok := eventWords[e.GetKind()]
	switch {
	case e.GetKind() == homelabv1.EventKind_EVENT_KIND_NOTE, e.GetNote() == action.NotNeededNote:
		word = e.GetNote()
	case !ok:
		word = human.Word(e.GetKind(), "EVENT_KIND_")
	}

	text := e.GetText()
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_CALL:
		text = show.CallLine(e.GetCall())
	case homelabv1.EventKind_EVENT_KIND_WAITING:
		text = words.WaitReason(e)
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED:
		t.throttle.RecordLine(e)
	case homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS:
		if strings.HasPrefix(e.GetStep(), "fetch/") && t.throttle.Remaining(e) > 0 {
			return
		}
		t.throttle.RecordLine(e)
		text = strings.TrimSpace(e.GetPhase() + "  " + text)
		if t.last[e.GetStep()] == text {
			return
		}
		if t.last == nil {
			t.last = map[string]string{}
		}
		t.last[e.GetStep()] = text
	}

	name := cmp.Or(e.GetGuest(), e.GetHost())
	if e.GetTook() != nil && e.GetKind() != homelabv1.EventKind_EVENT_KIND_CALL {
		took := e.GetTook().AsDuration()
		text += "  " + show.ShortDuration(took)
	}
	start := fmt.Sprintf("%s  %-9s  %-8s  ", terminal.Time(e.GetTime()).Local().Format("15:04:05"), word, name)
	t.term.Println(show.LogLine(t.term, e, start, text) + show.EvidenceText(e.GetEvidence()))
}
