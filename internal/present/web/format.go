package web

import (
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/text/human"
)

// state is a word for a condition, and the CSS class that gives it a colour and a shape.
type state struct{ Word, Class string }

// The classes of states: fine, in progress, a remark, needs attention, broken, and off or unknown.
const (
	good = "good"
	busy = "busy"
	info = "info"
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

// timeOf converts a timestamp; nil becomes the zero time.
func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

// formatAgo formats the time since t; empty for the zero time.
func formatAgo(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return human.Span(now.Sub(t))
}

// formatTime formats a time, with the day unless it is today.
func formatTime(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	t = t.Local()
	now = now.Local()
	if t.Format(time.DateOnly) == now.Format(time.DateOnly) {
		return t.Format("15:04:05")
	}
	return t.Format("2006-01-02 15:04")
}

// formatDuration formats a duration: 3.4 s, 1:20.
func formatDuration(d time.Duration) string {
	if d < 10*time.Second {
		return fmt.Sprintf("%.1f s", max(0, d).Seconds())
	}
	return human.Clock(d)
}

// countWithNoun formats a number with its noun: 1 host, 3 hosts.
func countWithNoun(n int, one string) string {
	if n == 1 {
		return "1 " + one
	}
	return formatNumber(n) + " " + one + "s"
}

// formatNumber writes 1000 as 1,000.
func formatNumber(n int) string { return humanize.Comma(int64(n)) }

// formatUsage formats a part of a total in the total's unit: 5 of 16 GiB.
func formatUsage(part, of int64) string {
	total := human.Size(of)
	amount, unit, _ := strings.Cut(human.Size(part), " ")
	if _, same, _ := strings.Cut(total, " "); unit != same {
		amount += " " + unit
	}
	return amount + " of " + total
}

// updatesText describes the pending updates of a guest or a host. It returns "" if they are unknown.
func updatesText(pk *homelabv1.Packages) string {
	switch n := int(pk.GetUpdates()); {
	case !fact.IsYes(pk.GetKnown()):
		return ""
	case n == 0:
		return "none"
	case pk.GetKernel() != "":
		return countWithNoun(n, "package") + ", with kernel " + pk.GetKernel()
	default:
		return countWithNoun(n, "package")
	}
}
