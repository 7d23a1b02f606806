package command

import (
	"fmt"
	"time"

	"github.com/homeiac/homelab/internal/text/human"
)

// ParseSince parses the value of --since: a duration before now, a date (local midnight), or a time.
func ParseSince(s string, now time.Time) (time.Time, error) {
	if d, err := human.ParseDuration(s); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	if at, err := time.ParseInLocation(time.DateOnly, s, time.Local); err == nil {
		return at, nil
	}
	if at, err := time.Parse(time.RFC3339, s); err == nil {
		return at, nil
	}
	return time.Time{}, fmt.Errorf("--since %s is not a time; write 2h, 3d, 2026-11-25 or 2026-11-25T17:00:00Z", s)
}
