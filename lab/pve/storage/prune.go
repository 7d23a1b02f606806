package storage

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// pruneRules are in the order in which Proxmox applies them. Each names the period that a time belongs to.
var pruneRules = []struct {
	name   string
	period func(time.Time) string
}{
	{"keep-last", time.Time.String},
	{"keep-hourly", func(t time.Time) string { return t.Format("2006-01-02 15") }},
	{"keep-daily", func(t time.Time) string { return t.Format(time.DateOnly) }},
	{"keep-weekly", func(t time.Time) string { return fmt.Sprint(t.ISOWeek()) }},
	{"keep-monthly", func(t time.Time) string { return t.Format("2006-01") }},
	{"keep-yearly", func(t time.Time) string { return t.Format("2006") }},
}

// Expired returns the archives of one VM that a retention with a limit does not keep, in their given order. Each rule
// keeps the newest archive of its periods, and skips the periods that an earlier rule has covered.
func Expired(archives []Archive, keep schema.Retention) []Archive {
	undecided := slices.SortedStableFunc(slices.Values(archives), func(a, b Archive) int { return cmp.Compare(b.Time.Unix(), a.Time.Unix()) })
	var kept []Archive
	for _, rule := range pruneRules {
		covered := map[string]bool{}
		for _, a := range kept {
			covered[rule.period(a.Time)] = true
		}

		added := map[string]bool{}
		undecided = slices.DeleteFunc(undecided, func(a Archive) bool {
			period := rule.period(a.Time)
			if !covered[period] && !added[period] && len(added) < keep[rule.name] {
				added[period] = true
				kept = append(kept, a)
			}
			return added[period]
		})
	}
	return xslices.Without(archives, func(a Archive) bool { return slices.Contains(kept, a) })
}
