package spec

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/hbollon/go-edlib"

	"github.com/homeiac/homelab/internal/text/human"
)

// Sizes, in bytes.
const (
	KiB int64 = 1 << 10
	MiB int64 = 1 << 20
	GiB int64 = 1 << 30
	TiB int64 = 1 << 40
)

var (
	sizeUnits = map[string]int64{"KiB": KiB, "MiB": MiB, "GiB": GiB, "TiB": TiB}
	// A comma before three digits could separate thousands, so it is not a decimal comma.
	sizePattern = regexp.MustCompile(`^(\d{1,18}(?:\.\d{1,6}|,\d{1,2})?)\s?(?:([KMGTkmgt])[iI]?[bB]?)?$`)
)

// maxSize limits sizes, so that their sums cannot overflow.
const maxSize = 1024 * 1024 * GiB

// ParseSize parses 4GiB, 1.5T, 512Mi or 4GB into bytes. All units are binary, as in Proxmox.
func ParseSize(s string) (int64, error) { return parseSize(s, func(float64) int64 { return 0 }) }

// parseMemorySize is ParseSize for memory. A bare number is MiB as in Proxmox, or GiB where no
// guest could run with that many MiB.
func parseMemorySize(s string) (int64, error) {
	return parseSize(s, func(n float64) int64 {
		switch {
		case n < float64(minMemory/MiB):
			return GiB
		case n >= 512 && n <= float64(TiB/MiB):
			return MiB
		}
		return 0
	})
}

// parseDiskSize is ParseSize for disks. A bare number is GiB as in Proxmox, unless it is so large
// that it could be MiB.
func parseDiskSize(s string) (int64, error) {
	return parseSize(s, func(n float64) int64 {
		if n < 1024 {
			return GiB
		}
		return 0
	})
}

// parseSize parses a size. bareUnit returns the unit of a number without one, or 0 if that is ambiguous.
func parseSize(s string, bareUnit func(float64) int64) (int64, error) {
	m := sizePattern.FindStringSubmatch(s)
	if m == nil {
		return 0, fmt.Errorf("%s is not a size (e.g. 4GiB)", showValue(s))
	}

	number, _ := strconv.ParseFloat(strings.Replace(m[1], ",", ".", 1), 64) // the pattern allows only numbers
	unit := sizeUnits[strings.ToUpper(m[2])+"iB"]
	if unit == 0 {
		unit = bareUnit(number)
	}

	switch bytes := math.Ceil(number * float64(unit)); {
	case unit == 0:
		return 0, fmt.Errorf("%s needs a unit (e.g. %[2]sMiB or %[2]sGiB)", showValue(s), m[1])
	case bytes > float64(maxSize):
		return 0, fmt.Errorf("%s is too large", showValue(s))
	default:
		return int64(bytes), nil
	}
}

// roundUpToMiB rounds a size up to MiB, the smallest unit of memory and disks.
func roundUpToMiB(bytes int64) int64 { return (bytes + MiB - 1) / MiB * MiB }

// FormatSize formats a size in the Spec's syntax, in the largest unit that is exact.
func FormatSize(bytes int64) string {
	for _, u := range []string{"TiB", "GiB", "MiB", "KiB"} {
		if bytes != 0 && bytes%sizeUnits[u] == 0 {
			return strconv.FormatInt(bytes/sizeUnits[u], 10) + u
		}
	}
	return strconv.FormatInt(bytes, 10) + "B"
}

// ratePattern matches bytes per second. It leaves out Mb and Mbit, which are bits.
var ratePattern = regexp.MustCompile(`^([\d.,]+\s?[KMGTkmgt]i?B?) *(?:/s)?$`)

// parseRate parses a rate such as 50MiB/s into bytes per second.
func parseRate(s string) (int64, error) {
	m := ratePattern.FindStringSubmatch(s)
	if m == nil {
		return 0, fmt.Errorf("%s is not a rate in bytes (e.g. 50MiB/s)", showValue(s))
	}
	bytes, err := ParseSize(m[1])
	switch {
	case err != nil:
		return 0, fmt.Errorf("%s is not a rate: %w", showValue(s), err)
	case bytes == 0:
		return 0, fmt.Errorf("%s would stop all transfers (remove the key for no limit)", showValue(s))
	}
	return bytes, nil
}

var percentPattern = regexp.MustCompile(`^(\d{1,3}) ?%$`)

// parseMemory parses a size, or a percentage of the host's memory.
func parseMemory(s string) (Memory, error) {
	if m := percentPattern.FindStringSubmatch(s); m != nil {
		percent, _ := strconv.Atoi(m[1]) // the pattern allows at most three digits
		if percent < 1 || percent > 100 {
			return Memory{}, fmt.Errorf("%s is not between 1%% and 100%%", showValue(s))
		}
		return Memory{Percent: percent}, nil
	}
	if strings.HasSuffix(s, "%") {
		return Memory{}, fmt.Errorf("%s is not a valid percentage (try 30%%)", showValue(s))
	}

	bytes, err := parseMemorySize(s)
	if err != nil {
		return Memory{}, err
	}
	if bytes < minMemory {
		return Memory{}, fmt.Errorf("%s is too little for a guest (at least %s)", showValue(s), FormatSize(minMemory))
	}
	return Memory{Bytes: roundUpToMiB(bytes)}, nil
}

// Sanity limits that every real guest meets.
const (
	minMemory  = 128 * MiB
	maxTimeout = 24 * time.Hour
	// MinDisk is the minimum size of a system disk, in bytes.
	MinDisk = 1 * GiB
)

// parseTimeout parses a timeout. A bare number is seconds, as in Proxmox and Ansible.
func parseTimeout(s string, zero bool) (time.Duration, error) {
	d, err := human.ParseDuration(s)
	if err != nil && strings.Trim(s, "0123456789") == "" {
		d, err = human.ParseDuration(s + "s")
	}

	switch {
	case err != nil:
		return 0, fmt.Errorf("%s is not a duration (try 5m or 60s)", showValue(s))
	case d < 0:
		return 0, fmt.Errorf("%s is negative", showValue(s))
	case d == 0 && !zero:
		return 0, fmt.Errorf("%s is too short", showValue(s))
	case d > maxTimeout:
		return 0, fmt.Errorf("%s is longer than a day", showValue(s))
	}
	return d, nil
}

// DefaultKeep is how long an old system disk is retained by default.
const DefaultKeep = 7 * day

const (
	day     = 24 * time.Hour
	maxDays = 365
)

// parseDaysOrDuration parses 7d, 12h or 0. Any other bare number could be days or seconds.
func parseDaysOrDuration(s string) (time.Duration, error) {
	d, err := human.ParseDuration(s)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%s is not a duration (try 7d or 12h, or 0 to keep nothing)", showValue(s))
	case d < 0:
		return 0, fmt.Errorf("%s is negative", showValue(s))
	case d > maxDays*day:
		return 0, fmt.Errorf("%s is longer than %d days", showValue(s), maxDays)
	}
	return d, nil
}

// showValue quotes a value for a message. It truncates long values, because the user may have pasted a
// whole file.
func showValue(s string) string {
	const most = 60
	runes := []rune(maskCredentials(s))
	if len(runes) > most {
		return strconv.Quote(string(runes[:most]) + "…")
	}
	return strconv.Quote(string(runes))
}

// nearestWord returns the known word that is closest to a misspelt word, or "" if none is close.
func nearestWord(word string, known []string) string {
	best := ""
	bestDistance := 3
	if len([]rune(word)) <= 3 {
		bestDistance = 2
	}

	for _, k := range known {
		if strings.EqualFold(word, k) {
			return k
		}
		if len(word) > 2*len(k)+bestDistance {
			continue // the comparison takes memory for each letter, and the word may be a pasted file
		}
		if d := edlib.OSADamerauLevenshteinDistance(strings.ToLower(word), strings.ToLower(k)); d < bestDistance {
			best = k
			bestDistance = d
		}
	}
	return best
}
