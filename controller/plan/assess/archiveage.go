package assess

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

const (
	// irregularLimit is the age limit for backups without a clear interval. It allows for a monthly job.
	irregularLimit = 35 * 24 * time.Hour
	// ageSlack is how late a backup may be, after two intervals.
	ageSlack = 36 * time.Hour
	// weekendLimit allows for a job that runs only on working days.
	weekendLimit = 2*24*time.Hour + ageSlack
	// nightlyLimit is the age limit for a job whose schedule is known to be daily.
	nightlyLimit = 3 * 24 * time.Hour
	// silenceLimit is how much longer a storage that does not answer may have a backup that nobody has seen.
	silenceLimit = 7 * 24 * time.Hour
)

// judgeArchiveAge returns the age that counts for a volume, and whether repeated backups have stopped. A storage without a backup
// since dismissed causes no warning. g may be nil.
func judgeArchiveAge(st *State, g *Guest, found archiveSearch, dismissed time.Time) (age *homelabv1.BackupAge, stopped bool) {
	all := slices.Sorted(maps.Keys(found.series))
	watched := xslices.Filter(all, func(key string) bool { return found.series[key].Times[0].After(dismissed) })

	age, repeated := found.ageAmong(st, g, watched)
	if repeated && (age.GetOverdue() || age.GetAt() == nil) {
		return age, true
	}
	age, _ = found.ageAmong(st, g, all)
	return age, false
}

// ageAmong judges the newest known backup on those of the storages that are on another machine, or else on all of them.
func (found *archiveSearch) ageAmong(st *State, g *Guest, keys []string) (age *homelabv1.BackupAge, repeated bool) {
	if elsewhere := xslices.Without(keys, func(key string) bool { return found.series[key].SameHost }); len(elsewhere) > 0 {
		keys = elsewhere
	}
	if len(keys) == 0 {
		return nil, false
	}

	key := slices.MaxFunc(keys, func(a, b string) int { return found.newestKnown(a).Compare(found.newestKnown(b)) })
	series := found.series[key]
	repeated = slices.ContainsFunc(keys, func(key string) bool { return len(found.series[key].Times) > 1 })

	provenUntil := st.Now.Add(-silenceLimit)
	if _, listed := found.newest[key]; listed {
		provenUntil = laterOf(provenUntil, st.Desired.Archives[key].Listed)
	}

	limit := ageLimit(series.Times)
	if g.hasNightlyJob(series.Storage) && hasConsecutiveNights(series.Times) { // a missed or deleted backup does not make the interval longer
		limit = min(limit, nightlyLimit)
	}

	age = &homelabv1.BackupAge{Storage: series.Storage}
	if at := found.newestKnown(key); !at.IsZero() {
		age.At = timestamppb.New(at)
		age.Overdue = provenUntil.Sub(at) > limit
	}
	return age, repeated
}

// newestKnown returns the time of the newest backup that a storage may still have, or the zero time.
func (found *archiveSearch) newestKnown(key string) time.Time {
	if at, listed := found.newest[key]; listed {
		return at
	}
	return found.series[key].Times[0]
}

// ageLimit returns the age at which the newest of the backups is overdue: after two more intervals, if the interval is clear.
func ageLimit(times []time.Time) time.Duration {
	const shortest = 30 * time.Minute
	if len(times) < 3 {
		return irregularLimit
	}

	last := times[0].Sub(times[1])
	before := times[1].Sub(times[2])
	limit := 2*last + ageSlack
	if day := times[0].UTC().Weekday(); day == time.Friday || day == time.Saturday {
		limit = max(limit, weekendLimit)
	}

	regular := min(last, before) >= shortest && max(last, before) < 8*min(last, before)
	if !regular || before > limit {
		return irregularLimit
	}
	return limit
}

// hasConsecutiveNights reports whether two of the backups, which are sorted newest first, are at most about a day apart. A job that was
// weekly until today has no such pair.
func hasConsecutiveNights(times []time.Time) bool {
	for i := 1; i < len(times); i++ {
		if times[i-1].Sub(times[i]) < ageSlack {
			return true
		}
	}
	return false
}

func laterOf(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
