package backupjob

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// These are values of prune-backups. DefaultRetention applies if neither the Spec nor the storage has one.
const (
	DefaultRetention = "keep-daily=3,keep-weekly=2"
	KeepAll          = "keep-all=1"
)

// periods are the options of a retention, in the order in which Proxmox applies them. Archives of one period have the same name.
var periods = [...]struct {
	option string
	name   func(time.Time) string
}{
	{"keep-last", func(t time.Time) string { return fmt.Sprint(t.Unix()) }},
	{"keep-hourly", func(t time.Time) string { return t.Format("2006-01-02 15") }},
	{"keep-daily", func(t time.Time) string { return t.Format(time.DateOnly) }},
	{"keep-weekly", func(t time.Time) string { return fmt.Sprint(t.ISOWeek()) }},
	{"keep-monthly", func(t time.Time) string { return t.Format("2006-01") }},
	{"keep-yearly", func(t time.Time) string { return t.Format("2006") }},
}

// Retention is the number of archives to keep for each of the periods. The zero value keeps all archives.
type Retention [len(periods)]int

// ParseRetention parses a value of prune-backups.
func ParseRetention(text string) (r Retention) {
	for option := range strings.SplitSeq(text, ",") {
		name, count, _ := strings.Cut(strings.TrimSpace(option), "=")
		for i, p := range periods {
			if p.option == name {
				r[i], _ = strconv.Atoi(count) // Proxmox has validated the number
			}
		}
	}
	return r
}

const keepOption = `keep-(last|hourly|daily|weekly|monthly|yearly)=\d{1,5}`

// RetentionPattern matches the values of prune-backups that Proxmox accepts.
var RetentionPattern = regexp.MustCompile(`^(keep-all=1|` + keepOption + `(, *` + keepOption + `)*)$`)

// Option returns the retention as a value of prune-backups.
func (r Retention) Option() string {
	var options []string
	for i, count := range r {
		if count > 0 {
			options = append(options, fmt.Sprintf("%s=%d", periods[i].option, count))
		}
	}
	return cmp.Or(strings.Join(options, ","), KeepAll)
}

// SameRetention reports whether two values of a job's prune-backups mean the same. An empty value leaves the choice to the storage.
func SameRetention(a, b string) bool {
	return (a == "") == (b == "") && ParseRetention(a) == ParseRetention(b)
}

// Limit returns the most archives that the retention keeps of a VM, or 0 if it keeps all.
func (r Retention) Limit() (n int) {
	for _, count := range r {
		n += count
	}
	return n
}

// Covers reports whether the retention has at least the counts of another one.
func (r Retention) Covers(other Retention) bool { return r.Union(other) == r }

// Union returns the higher count of two retentions for each period. It keeps all archives if either does.
func (r Retention) Union(other Retention) Retention {
	if r.Limit() == 0 || other.Limit() == 0 {
		return Retention{}
	}
	for i := range r {
		r[i] = max(r[i], other[i])
	}
	return r
}

// String says what the retention keeps, such as "3 daily and 2 weekly archives".
func (r Retention) String() string {
	var counts []string
	for i, count := range r {
		if count > 0 {
			counts = append(counts, fmt.Sprintf("%d %s", count, strings.TrimPrefix(periods[i].option, "keep-")))
		}
	}
	if r.Limit() == 1 {
		return counts[0] + " archive"
	}
	return cmp.Or(human.Enumerate(counts), "all") + " archives"
}

// standardName matches an archive that nobody has renamed, in a folder or on a Proxmox Backup Server.
var standardName = regexp.MustCompile(`:backup/(vm/|vzdump-qemu-\d+-\d{4}(_\d\d){2}-\d\d(_\d\d){2}\.)`)

// IsPrunable reports whether a retention can remove an archive, which is so unless the archive is protected or renamed.
func IsPrunable(a *homelabv1.Archive) bool {
	return !a.GetProtected() && standardName.MatchString(a.GetVolid())
}

// Surplus returns the archives that the retention does not keep. They must be of one VMID, and sorted newest first. Days begin
// in the given time zone.
func (r Retention) Surplus(archives []*homelabv1.Archive, zone *time.Location) (surplus []*homelabv1.Archive) {
	if r.Limit() == 0 {
		return nil
	}

	var times []time.Time
	for _, a := range archives {
		times = append(times, a.GetAt().AsTime().In(zone))
	}
	verdicts := make([]verdict, len(times))
	for i, p := range periods {
		judge(times, verdicts, r[i], p.name)
	}

	for i, a := range archives {
		if verdicts[i] != keep {
			surplus = append(surplus, a)
		}
	}
	return surplus
}

type verdict int

const (
	undecided verdict = iota
	keep
	remove
)

// judge keeps the newest archive in each of count periods that have no kept archive yet. The times are sorted newest first.
func judge(times []time.Time, verdicts []verdict, count int, period func(time.Time) string) {
	covered := map[string]bool{}
	for i, t := range times {
		if verdicts[i] == keep {
			covered[period(t)] = true
		}
	}

	added := map[string]bool{}
	for i, t := range times {
		switch name := period(t); {
		case verdicts[i] != undecided || covered[name]:
		case added[name]:
			verdicts[i] = remove
		case len(added) == count:
			return
		default:
			added[name] = true
			verdicts[i] = keep
		}
	}
}
