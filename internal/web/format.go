package web

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// state is a word for a condition, and the CSS class that gives it a colour and a shape.
type state struct{ Word, Class string }

// The classes of states: fine, in progress, needs attention, broken, and off on purpose.
const (
	good = "good"
	busy = "busy"
	warn = "warn"
	bad  = "bad"
	idle = "idle"
)

// enumWord returns an enum value in words: HOST_STATE_AGENT_GONE is "agent gone".
func enumWord(value fmt.Stringer, prefix string) string {
	word := strings.ReplaceAll(human.Word(value, prefix), "-", " ")
	if word == "unspecified" {
		return "unknown"
	}
	return word
}

func hostState(h *homelabv1.HostStatus) state {
	word := enumWord(h.GetState(), "HOST_STATE_")
	if h.GetDrained() != nil && !h.GetDrained().GetBack() {
		return state{"drained", warn}
	}
	switch h.GetState() {
	case homelabv1.HostState_HOST_STATE_ONLINE:
		return state{word, good}
	case homelabv1.HostState_HOST_STATE_DISABLED:
		return state{word, idle}
	case homelabv1.HostState_HOST_STATE_UNKNOWN, homelabv1.HostState_HOST_STATE_UNSPECIFIED:
		return state{word, warn}
	}
	return state{word, bad}
}

// answers reports whether a host's agent was reached.
func answers(h *homelabv1.HostStatus) bool {
	return h.GetState() == homelabv1.HostState_HOST_STATE_ONLINE || h.GetState() == homelabv1.HostState_HOST_STATE_DEGRADED
}

func guestState(g *controllerv1.GuestStatus) state {
	word := enumWord(g.GetHealth(), "HEALTH_")
	if word == "unwell" { // its name in the API
		word = "unhealthy"
	}
	switch g.GetHealth() {
	case controllerv1.Health_HEALTH_HEALTHY:
		return state{word, good}
	case controllerv1.Health_HEALTH_BOOTING:
		return state{word, busy}
	case controllerv1.Health_HEALTH_UNWELL:
		return state{word, bad}
	case controllerv1.Health_HEALTH_STANDBY:
		return state{word, idle}
	}
	if g.GetPower() == homelabv1.Power_POWER_ABSENT {
		return state{"absent", warn}
	}
	return state{word, warn}
}

// statesOf returns a function that gives the state of a guest. A guest on a disabled host does not count as a
// problem.
func statesOf(resp *controllerv1.StatusResponse) func(*controllerv1.GuestStatus) state {
	disabled := map[string]bool{}
	for _, h := range resp.GetHosts() {
		disabled[h.GetName()] = h.GetState() == homelabv1.HostState_HOST_STATE_DISABLED
	}
	return func(g *controllerv1.GuestStatus) state {
		if disabled[g.GetHost()] {
			return state{"disabled", idle}
		}
		return guestState(g)
	}
}

// runState returns the state of a run or a step.
func runState(word string) state {
	switch word {
	case "done":
		return state{word, good}
	case "running":
		return state{word, busy}
	case "partial", "skipped":
		return state{word, warn}
	}
	return state{word, bad}
}

func factState(f *homelabv1.Fact, yes, no string) state {
	switch f.GetTruth() {
	case homelabv1.Truth_TRUTH_YES:
		return state{yes, good}
	case homelabv1.Truth_TRUTH_NO:
		return state{no, bad}
	}
	return state{"unknown", warn}
}

// timeOf converts a timestamp; nil becomes the zero time.
func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

// ago formats the time since t; empty for the zero time.
func ago(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return human.Span(now.Sub(t))
}

// moment formats a time, with the day unless it is today.
func moment(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	t, now = t.Local(), now.Local()
	if t.Format(time.DateOnly) == now.Format(time.DateOnly) {
		return t.Format("15:04:05")
	}
	return t.Format("2006-01-02 15:04")
}

// took formats a duration: 3.4 s, 1:20.
func took(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%.1f s", max(0, d).Seconds())
	}
	return human.Clock(d)
}

// count formats a number with its noun: 1 host, 3 hosts.
func count(n int, one string) string {
	if n == 1 {
		return "1 " + one
	}
	return number(n) + " " + one + "s"
}

// number writes 1000 as 1,000.
func number(n int) string {
	text := strconv.Itoa(n)
	if n < 1000 {
		return text
	}
	return number(n/1000) + "," + text[len(text)-3:]
}

// used formats a part of a total in the total's unit: 5 of 16 GiB.
func used(part, of int64) string {
	total := human.Size(of)
	amount, unit, _ := strings.Cut(human.Size(part), " ")
	if _, same, _ := strings.Cut(total, " "); unit != same {
		amount += " " + unit
	}
	return amount + " of " + total
}

// firstLine cuts off the output of a guest or a program, which follows the first line.
func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}
