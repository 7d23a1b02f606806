package human

import (
	"math"
	"regexp"
	"strconv"
	"time"
)

const day = 24 * time.Hour

// DurationInWords matches one number with its unit, such as 3d or 2 weeks.
var DurationInWords = regexp.MustCompile(`^([-+]?\d{1,9}) ?(s|secs?|seconds?|m|mins?|minutes?|h|hours?|d|days?|w|weeks?)$`)

var timeUnits = map[byte]time.Duration{'s': time.Second, 'm': time.Minute, 'h': time.Hour, 'd': day, 'w': 7 * day}

// ParseDuration is time.ParseDuration with days and weeks, and with units as words.
func ParseDuration(s string) (time.Duration, error) {
	m := DurationInWords.FindStringSubmatch(s)
	if m == nil {
		return time.ParseDuration(s)
	}
	n, _ := strconv.Atoi(m[1]) // the pattern allows at most nine digits
	unit := timeUnits[m[2][0]]
	return max(-1, min(time.Duration(n), math.MaxInt64/unit)) * unit, nil
}
