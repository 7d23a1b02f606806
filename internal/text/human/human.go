// Package human formats sizes, durations and enums for display. Machine formats (qm's sizes, the
// Spec, JSON) live with the code that uses them.
package human

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
)

// Size formats a number of bytes in the largest unit that fits: 4 GiB, 1.5 GiB, 12 B. It rounds to
// one decimal place, because readers compare sizes: "12 GiB needed, 12 GiB free" would hide why
// something was refused.
func Size(bytes int64) string {
	value := float64(bytes)
	unit := "B"
	for _, u := range []string{"KiB", "MiB", "GiB", "TiB", "PiB"} {
		if value < 1024 && value > -1024 {
			break
		}
		value = value / 1024
		unit = u
	}
	return strings.TrimSuffix(strconv.FormatFloat(value, 'f', 1, 64), ".0") + " " + unit
}

// SizeBelow formats a size that is smaller than needed. It adds "just under" if both would print the
// same. A negative size prints as 0.
func SizeBelow(bytes, needed int64) string {
	text := Size(max(bytes, 0))
	if text == Size(needed) {
		return "just under " + text
	}
	return text
}

// Span formats a duration in one unit, rounded down: 12 s, 4 min, 5 h, 3 days. A negative duration,
// which clock skew can cause, prints as 0 s.
func Span(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", max(0, int(d.Seconds())))
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Hours()))
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}

// Clock formats a duration like a clock, rounded up to seconds: 0:06, 12:30, 1:02:03. A negative
// duration is 0:00.
func Clock(d time.Duration) string {
	n := max(0, int((d+time.Second-1)/time.Second))
	if n < 3600 {
		return fmt.Sprintf("%d:%02d", n/60, n%60)
	}
	return fmt.Sprintf("%d:%02d:%02d", n/3600, n/60%60, n%60)
}

// Word returns an enum value as users and scripts write it: agent-gone for HOST_STATE_AGENT_GONE.
func Word(value fmt.Stringer, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(value.String(), prefix)), "_", "-")
}

// Join joins the parts that are not empty.
func Join(separator string, parts ...string) string {
	filled := xslices.Without(parts, func(part string) bool { return part == "" })
	return strings.Join(filled, separator)
}

// FirstLine returns the first line of a message. Further lines have details, such as the output of a program.
func FirstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// Enumerate joins words with commas and "and".
func Enumerate(words []string) string {
	if n := len(words); n > 1 {
		return strings.Join(words[:n-1], ", ") + " and " + words[n-1]
	}
	return strings.Join(words, "")
}

// Abbreviate enumerates the first words and counts the others. It never hides a single word.
func Abbreviate(words []string, most int) string {
	if len(words) > most+1 {
		return fmt.Sprintf("%s and %d more", strings.Join(words[:most], ", "), len(words)-most)
	}
	return Enumerate(words)
}

// Latency returns a short time: 4 ms, 1.2 s.
func Latency(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", max(d.Round(time.Millisecond).Milliseconds(), 1))
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

// Either joins words as "a, b or c".
func Either(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " or " + names[len(names)-1]
}

// Files returns a number of files, such as "18,204 files".
func Files(n int64) string {
	if n == 1 {
		return "1 file"
	}

	digits := strconv.FormatInt(n, 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits + " files"
}
