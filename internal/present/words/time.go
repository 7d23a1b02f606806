package words

import (
	"fmt"
	"time"

	"github.com/homeiac/homelab/internal/text/human"
)

// FormatFuture formats a future time as "14:05 (in 3 min)".
func FormatFuture(t, now time.Time) string {
	if !t.After(now) {
		return FormatTime(t, now)
	}
	return fmt.Sprintf("%s (in %s)", FormatTime(t, now), human.Span(t.Sub(now)))
}

// FormatTime formats a time as "13:58", with the date if it is not today.
func FormatTime(t, now time.Time) string {
	if SameDay(t, now) {
		return t.Local().Format("15:04")
	}
	return t.Local().Format("2006-01-02 15:04")
}

// SameDay reports whether two times are on the same local day.
func SameDay(a, b time.Time) bool {
	a, b = a.Local(), b.Local()
	return a.YearDay() == b.YearDay() && a.Year() == b.Year()
}
