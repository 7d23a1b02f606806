package window

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // the machine of hlctl may have no time zones
)

var (
	// parts matches the days, the times and the zone.
	parts = regexp.MustCompile(`^(\D+?),? (\d.*?),? ([^\d\s]\S+)$`)
	// separators writes the signs of ranges and lists in one way.
	separators = strings.NewReplacer("–", "-", " to ", "-", ", and ", ",", " and ", ",")
	initials   = regexp.MustCompile(`(^|[/_])[a-z]`)
	dayNames   = []string{"sundays", "mondays", "tuesdays", "wednesdays", "thursdays", "fridays", "saturdays"}
)

// Parse reads DAYS FROM-TO ZONE. DAYS is daily, or a list of days and ranges: sat,sun or mon-fri. It accepts other spellings
// that have only one reading.
func Parse(text string) (*Window, error) {
	w := &Window{text: strings.Join(strings.Fields(text), " ")}
	found := parts.FindStringSubmatch(w.text)
	if found == nil {
		return nil, errors.New("write the days, the time and the time zone")
	}

	if err := w.readDays(normalize(found[1])); err != nil {
		return nil, err
	}
	if err := w.readZone(found[3]); err != nil {
		return nil, err
	}
	if err := w.readTimes(strings.ReplaceAll(normalize(found[2]), " ", "")); err != nil {
		return nil, err
	}
	return w, nil
}

func normalize(text string) string { return separators.Replace(strings.ToLower(text)) }

func (w *Window) readDays(text string) error {
	if text == "daily" || text == "every day" {
		text = "sun-sat"
	}

	for item := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(item, "-")
		if !isRange {
			to = from
		}
		first := dayOf(from)
		last := dayOf(to)
		if first < 0 || last < 0 {
			return fmt.Errorf("%q is not a day: use daily, or sun, mon, tue, wed, thu, fri, sat", strings.TrimSpace(item))
		}

		for day := first; day != last; day = (day + 1) % len(w.days) {
			w.days[day] = true
		}
		w.days[last] = true
	}
	return nil
}

// dayOf returns the weekday of which a word has at least three letters, or -1.
func dayOf(word string) int {
	word = strings.TrimSpace(word)
	return slices.IndexFunc(dayNames, func(name string) bool { return len(word) >= 3 && strings.HasPrefix(name, word) })
}

func (w *Window) readTimes(text string) error {
	from, to, _ := strings.Cut(text, "-")
	if strings.HasSuffix(from, "m") != strings.HasSuffix(to, "m") {
		return fmt.Errorf("%q is not a time range: write am or pm after both times, or after neither", text)
	}
	var okFrom, okTo bool
	w.from, okFrom = clockOf(from)
	w.to, okTo = clockOf(strings.Replace(to, "24:00", "00:00", 1))
	switch {
	case !okFrom || !okTo:
		return fmt.Errorf("%q is not a time range", text)
	case w.from.Equal(w.to) && to != "24:00":
		return errors.New("the start and end times are the same; for a whole day, write 00:00-24:00")
	}
	return nil
}

func clockOf(text string) (time.Time, bool) {
	for _, layout := range []string{"15:04", "3pm", "3:04pm"} {
		if clock, err := time.Parse(layout, text); err == nil {
			return clock, true
		}
	}
	return time.Time{}, false
}

func (w *Window) readZone(text string) error {
	for _, name := range []string{text, strings.ToUpper(text), initials.ReplaceAllStringFunc(strings.ToLower(text), strings.ToUpper)} {
		if zone, err := time.LoadLocation(name); err == nil && name != "Local" {
			w.zone = zone
			return nil
		}
	}
	return fmt.Errorf("%q is not a time zone", text)
}
