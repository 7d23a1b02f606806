package terminal

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/text/human"
)

// FormatDate formats a local date, with the time of day if minutes is set.
func FormatDate(t time.Time, minutes bool) string {
	if minutes {
		return t.Local().Format("2006-01-02 15:04")
	}
	return t.Local().Format(time.DateOnly)
}

// FormatPast formats a past time as "13:58 (4 min)", with the date if it is not today.
func FormatPast(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return fmt.Sprintf("%s (%s)", words.FormatTime(t, now), human.Span(now.Sub(t)))
}

// FormatCompactDuration formats a duration for a table: 3d, 5h, 12m.
func FormatCompactDuration(d time.Duration) string {
	return strings.NewReplacer(" days", "d", " min", "m", " ", "").Replace(human.Span(d))
}

// FormatElapsed formats a duration as "1:07", with hours if needed.
func FormatElapsed(d time.Duration) string { return human.Clock(d.Round(time.Second)) }

// TimeOrNull formats a time for JSON as RFC 3339 in UTC. It returns nil for the zero time.
func TimeOrNull(t time.Time) *string {
	if t.IsZero() || t.Unix() == 0 {
		return nil
	}
	s := t.UTC().Format(time.RFC3339)
	return &s
}

// TimestampOrNull is TimeOrNull for a timestamp of the protocol, which may be nil.
func TimestampOrNull(t *timestamppb.Timestamp) *string { return TimeOrNull(Time(t)) }

// Time converts a timestamp, and returns the zero time for nil.
func Time(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
