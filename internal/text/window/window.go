// Package window parses a weekly time window, such as "sun 03:00-06:00 Europe/Berlin".
package window

import (
	"fmt"
	"strings"
	"time"
)

// Example is a valid text.
const Example = "sun 03:00-06:00 Europe/Berlin"

// Window is a span of the clock on some days of the week. It belongs to the day on which it opens.
type Window struct {
	text     string
	days     [7]bool
	from, to time.Time // only their clocks count; equal for a whole day
	zone     *time.Location
}

// String returns the text that was read. It is empty for nil.
func (w *Window) String() string {
	if w == nil {
		return ""
	}
	return w.text
}

// MarshalText implements encoding.TextMarshaler.
func (w *Window) MarshalText() ([]byte, error) { return []byte(w.String()), nil }

// At reports whether the window is open at a time, and from when until when. A nil Window is never open.
func (w *Window) At(now time.Time) (opened, closes time.Time, open bool) {
	if w == nil {
		return opened, closes, false
	}
	opened, closes = w.Next(now)
	if now.Before(opened) {
		return time.Time{}, time.Time{}, false
	}
	return opened, closes, true
}

// Next returns the opening that lasts now, or else the next one, in the window's time zone.
func (w *Window) Next(now time.Time) (opens, closes time.Time) {
	year, month, today := now.In(w.zone).Date()
	on := func(day int, clock time.Time) time.Time {
		return time.Date(year, month, day, clock.Hour(), clock.Minute(), 0, 0, w.zone)
	}

	for day := today - 1; ; day++ {
		opens = on(day, w.from)
		closes = on(day, w.to)
		if !w.to.After(w.from) {
			closes = on(day+1, w.to)
		}
		weekday := time.Date(year, month, day, 0, 0, 0, 0, time.UTC).Weekday()
		if w.days[weekday] && now.Before(closes) && opens.Before(closes) { // the start of summer time can skip a window
			return opens, closes
		}
	}
}

// Describe formats Next, so that the user sees how the text was parsed: "opens next on Sun 2027-01-03 at 03:00 (UTC+01:00), for 3 h".
func (w *Window) Describe(now time.Time) string {
	opens, closes := w.Next(now)
	state := "opens next on"
	if !now.Before(opens) {
		state = "is open now, from"
	}
	minutes := int(closes.Sub(opens).Minutes())
	length := fmt.Sprintf("%d h %d min", minutes/60, minutes%60)
	length = strings.TrimPrefix(strings.TrimSuffix(length, " 0 min"), "0 h ")
	return fmt.Sprintf("%s %s, for %s", state, opens.Format("Mon 2006-01-02 at 15:04 (UTC-07:00)"), length)
}
