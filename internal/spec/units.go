package spec

import (
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Sizes, in bytes.
const (
	KiB int64 = 1 << 10
	MiB int64 = 1 << 20
	GiB int64 = 1 << 30
	TiB int64 = 1 << 40
)

var (
	sizeUnits   = map[string]int64{"KiB": KiB, "MiB": MiB, "GiB": GiB, "TiB": TiB}
	sizePattern = regexp.MustCompile(`^(\d{1,18}(?:\.\d{1,6})?)\s?([A-Za-z]*)$`)
	sizeNumber  = regexp.MustCompile(`^\d+(?:\.\d+)?`)
)

// maxSize limits sizes, so that their sums cannot overflow.
const maxSize = 1024 * 1024 * GiB

// ParseSize parses 4GiB, 1.5TiB or 512MiB into bytes. It accepts only binary units, because GB is
// decimal on a disk's label but binary to qm.
func ParseSize(s string) (int64, error) {
	m := sizePattern.FindStringSubmatch(s)
	if m == nil || sizeUnits[m[2]] == 0 {
		if m != nil && m[2] == "" && strings.Trim(m[1], "0.") != "" {
			return 0, fmt.Errorf("%s has no unit (try %s)", show(s), suggestSize(s))
		}
		return 0, fmt.Errorf("%s is not a size (try %s)", show(s), suggestSize(s))
	}
	number, ok := new(big.Rat).SetString(m[1])
	if !ok {
		return 0, fmt.Errorf("%s is not a size (try 4GiB)", show(s))
	}
	number.Mul(number, new(big.Rat).SetInt64(sizeUnits[m[2]]))
	if !number.IsInt() {
		return 0, fmt.Errorf("%s is not a whole number of bytes", show(s))
	}
	if number.Cmp(new(big.Rat).SetInt64(maxSize)) > 0 {
		return 0, fmt.Errorf("%s is too large", show(s))
	}
	return number.Num().Int64(), nil
}

// suggestSize keeps the number and corrects the unit. A large number without a unit is taken as
// MiB, Proxmox's unit for memory.
func suggestSize(s string) string {
	s = strings.Replace(s, ",", ".", 1)
	number := sizeNumber.FindString(s)
	if strings.Trim(number, "0.") == "" || len(number) > 12 {
		return "4GiB"
	}
	unit := "GiB"
	if whole, err := strconv.Atoi(number); err == nil && whole >= 512 {
		unit = "MiB"
	}
	if rest := strings.TrimSpace(s[len(number):]); rest != "" {
		switch rest[0] {
		case 'g', 'G':
			unit = "GiB"
		case 'k', 'K':
			unit = "KiB"
		case 'm', 'M':
			unit = "MiB"
		case 't', 'T':
			unit = "TiB"
		}
	}
	return number + unit
}

// FormatSize formats a size in the Spec's syntax, in the largest unit that is exact.
func FormatSize(bytes int64) string {
	for _, u := range []string{"TiB", "GiB", "MiB", "KiB"} {
		if bytes != 0 && bytes%sizeUnits[u] == 0 {
			return strconv.FormatInt(bytes/sizeUnits[u], 10) + u
		}
	}
	return strconv.FormatInt(bytes, 10) + "B"
}

// parseRate parses a rate such as 50MiB/s into bytes per second.
func parseRate(s string) (int64, error) {
	size, second := strings.CutSuffix(s, "/s")
	size = strings.TrimRight(size, " ")
	bytes, err := ParseSize(size)
	switch {
	case sizePattern.MatchString(size) && second && err != nil && sizeUnits[sizePattern.FindStringSubmatch(size)[2]] != 0:
		return 0, fmt.Errorf("%s is not a rate: %w", show(s), err) // the unit is valid, but the number is not
	case err != nil || !second:
		return 0, fmt.Errorf("%s is not a rate (try %s/s)", show(s), suggestRate(s))
	case bytes == 0:
		return 0, fmt.Errorf("%s would stop all transfers (leave it out for no limit)", show(s))
	}
	return bytes, nil
}

// suggestRate keeps the number and corrects the unit, which defaults to MiB.
func suggestRate(s string) string {
	number := sizeNumber.FindString(s)
	switch rest := strings.TrimSpace(s[len(number):]); {
	case number == "" || len(number) > 12:
		return "50MiB"
	case rest == "" || rest == "/s":
		return number + "MiB"
	default:
		return suggestSize(s)
	}
}

var percentPattern = regexp.MustCompile(`^(\d{1,3})%$`)

// parseMemory parses a size, or a percentage of the host's memory.
func parseMemory(s string) (Memory, error) {
	if m := percentPattern.FindStringSubmatch(s); m != nil {
		percent, _ := strconv.Atoi(m[1]) // the pattern allows at most three digits
		if percent < 1 || percent > 100 {
			return Memory{}, fmt.Errorf("%s is not between 1%% and 100%%", show(s))
		}
		return Memory{Percent: percent}, nil
	}
	if strings.HasSuffix(s, "%") {
		return Memory{}, fmt.Errorf("%s is not a share (try 30%%)", show(s))
	}
	bytes, err := ParseSize(s)
	if err != nil {
		return Memory{}, err
	}
	if bytes%MiB != 0 {
		return Memory{}, fmt.Errorf("%s is not a whole number of MiB", show(s))
	}
	if bytes < minMemory {
		return Memory{}, fmt.Errorf("%s is too little for a guest (at least %s)", show(s), FormatSize(minMemory))
	}
	return Memory{Bytes: bytes}, nil
}

// Sanity limits that every real guest meets.
const (
	minMemory = 128 * MiB
	maxWait   = 24 * time.Hour
	// MinDisk is the minimum size of a system disk, in bytes.
	MinDisk = 1 * GiB
)

func parseWait(s string, zero bool) (time.Duration, error) {
	d, err := time.ParseDuration(s)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%s is not a time (try 5m or 60s)", show(s))
	case d < 0:
		return 0, fmt.Errorf("%s is negative", show(s))
	case d == 0 && !zero:
		return 0, fmt.Errorf("%s is too short", show(s))
	case d > maxWait:
		return 0, fmt.Errorf("%s is longer than a day", show(s))
	}
	return d, nil
}

// DefaultKeep is the default time to keep an old system disk.
const DefaultKeep = 7 * day

const (
	day      = 24 * time.Hour
	mostDays = 365
)

// parseDaysOrDuration parses 7d, 12h or 0. It adds the unit d, which time.ParseDuration lacks.
func parseDaysOrDuration(s string) (time.Duration, error) {
	var d time.Duration
	days, inDays := strings.CutSuffix(s, "d")
	n, err := strconv.Atoi(days)
	if inDays && err == nil {
		d = time.Duration(max(-1, min(n, mostDays+1))) * day
	} else {
		d, err = time.ParseDuration(s)
	}
	switch {
	case err != nil:
		return 0, fmt.Errorf("%s is not a time (try 7d or 12h, or 0 to keep nothing)", show(s))
	case d < 0:
		return 0, fmt.Errorf("%s is negative", show(s))
	case d > mostDays*day:
		return 0, fmt.Errorf("%s is longer than %d days", show(s), mostDays)
	}
	return d, nil
}

// show quotes a value for a message. It truncates long values, because the user may have pasted a
// whole file.
func show(s string) string {
	const most = 60
	runes := []rune(masked(s))
	if len(runes) > most {
		return strconv.Quote(string(runes[:most]) + "…")
	}
	return strconv.Quote(string(runes))
}

// nearest returns the known word that is closest to a misspelt word, or "" if none is close.
func nearest(word string, known []string) string {
	best, bestDistance := "", 3
	if len([]rune(word)) <= 3 {
		bestDistance = 2
	}
	for _, k := range known {
		if strings.EqualFold(word, k) {
			return k
		}
		if d := distance(strings.ToLower(word), strings.ToLower(k), bestDistance); d < bestDistance {
			best, bestDistance = k, d
		}
	}
	return best
}

// distance returns the edit distance between a and b: insertions, deletions, substitutions and
// adjacent swaps. It returns limit early if the lengths differ by that much.
func distance(a, b string, limit int) int {
	x, y := []rune(a), []rune(b)
	if len(x)-len(y) >= limit || len(y)-len(x) >= limit {
		return limit
	}
	before, row := make([]int, len(y)+1), make([]int, len(y)+1)
	for j := range row {
		row[j] = j
	}
	var older []int // the row two steps back; not read in the first iteration
	for i := 1; i <= len(x); i++ {
		older, before, row = before, row, make([]int, len(y)+1)
		row[0] = i
		for j := 1; j <= len(y); j++ {
			cost := 1
			if x[i-1] == y[j-1] {
				cost = 0
			}
			row[j] = min(before[j]+1, row[j-1]+1, before[j-1]+cost)
			if i > 1 && j > 1 && x[i-1] == y[j-2] && x[i-2] == y[j-1] {
				row[j] = min(row[j], older[j-2]+1)
			}
		}
	}
	return row[len(y)]
}
