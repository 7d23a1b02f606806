package window

import (
	"strings"
	"testing"
	"time"
)

func TestWindowBelongsToItsOpeningDay(t *testing.T) {
	for _, tc := range []struct{ text, at, closes string }{
		{Example, "2027-01-03T02:00:00Z", "2027-01-03T05:00:00Z"},
		{Example, "2027-01-03T01:59:59Z", ""},
		{Example, "2027-01-03T05:00:00Z", ""},
		{Example, "2027-01-04T03:00:00Z", ""},
		{Example, "2027-03-28T01:00:00Z", "2027-03-28T04:00:00Z"}, // summer time has begun in that night
		{"sun 23:00-02:00 UTC", "2027-01-04T01:00:00Z", "2027-01-04T02:00:00Z"},
		{"sun 23:00-02:00 UTC", "2027-01-03T01:00:00Z", ""},
		{"Fri-Mon 22:00-24:00 UTC", "2027-01-04T23:59:00Z", "2027-01-05T00:00:00Z"},
		{"fri-mon,wed 22:00-24:00 UTC", "2027-01-05T23:00:00Z", ""},
		{"daily 3:00-4:00 Pacific/Auckland", "2027-01-05T14:30:00Z", "2027-01-05T15:00:00Z"},
	} {
		w, err := Parse(tc.text)
		if err != nil {
			t.Fatal(err)
		}

		at, _ := time.Parse(time.RFC3339, tc.at)
		got := ""
		if _, closes, open := w.At(at); open {
			got = closes.UTC().Format(time.RFC3339)
		}
		if got != tc.closes {
			t.Errorf("%s at %s closes at %q, want %q", tc.text, tc.at, got, tc.closes)
		}
	}
}

func TestParseRejectsAmbiguousWindows(t *testing.T) {
	for text, want := range map[string]string{
		"sun 03:00-06:00":             "time zone",
		"sunny 03:00-06:00 UTC":       `"sunny" is not a day`,
		"s 03:00-06:00 UTC":           "is not a day",
		"sun 3:00-6:00pm UTC":         "after both",
		"sun 3 am - 6 am":             "time zone",
		"sun 03:00-06:00 local":       "not a time zone",
		"sun 3-6 UTC":                 "not a time range",
		"sun 03:00-03:00 UTC":         "start and end times are the same",
		"sun 03:00-06:00 Local":       "not a time zone",
		"sun 03:00-06:00 Europe/Bonn": "not a time zone",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestWindowSaysHowItWasParsed(t *testing.T) {
	now := time.Date(2027, 3, 24, 12, 0, 0, 0, time.UTC) // the Wednesday before summer time
	for text, want := range map[string]string{
		"Sunday 03:00 - 06:00 europe/berlin": "opens next on Sun 2027-03-28 at 03:00 (UTC+02:00), for 3 h",
		"sat, sun 3am-6:30 AM utc":           "opens next on Sat 2027-03-27 at 03:00 (UTC+00:00), for 3 h 30 min",
		"Mon to Tues, 11:50pm–12am UTC":      "opens next on Mon 2027-03-29 at 23:50 (UTC+00:00), for 10 min",
		"sun 11:00-2:00 Etc/GMT+2":           "opens next on Sun 2027-03-28 at 11:00 (UTC-02:00), for 15 h",
		"sun 02:00-03:00 Europe/Berlin":      "opens next on Sun 2027-04-04 at 02:00 (UTC+02:00), for 1 h",
		"daily 00:00-24:00 UTC":              "is open now, from Wed 2027-03-24 at 00:00 (UTC+00:00), for 24 h",
	} {
		w, err := Parse(text)
		if err != nil {
			t.Fatalf("Parse(%q): %v", text, err)
		}
		if got := w.Describe(now); got != want {
			t.Errorf("%s: Describe = %q, want %q", text, got, want)
		}
		// The Spec's digest has the text.
		if got := w.String(); got != text {
			t.Errorf("String = %q, want %q", got, text)
		}
	}
}
