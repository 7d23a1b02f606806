package k3s

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
)

// etcd's own alert, etcdHighFsyncDurations, fires when the 99th percentile of five minutes has been above 500 ms for ten minutes.
const (
	// SlowFsync is the threshold of that alert.
	SlowFsync       = 500 * time.Millisecond
	fsyncWindow     = 5 * time.Minute
	fsyncAlertDelay = 10 * time.Minute
	// recoveredFsync is lower, so that a disk near the threshold does not flap.
	recoveredFsync = SlowFsync / 2
	// fsyncExpiry is how long a verdict is kept after the last reading. It then still explains a k3s that has died.
	fsyncExpiry = time.Hour
)

const (
	fsyncBucket = "etcd_disk_wal_fsync_duration_seconds_bucket{"
	// maxBuckets and maxBound limit what a guest can claim. etcd has 15 buckets, up to 8.192 s.
	maxBuckets, maxBound = 64, 3600
)

// Fsyncs is the histogram of how long etcd has waited for its disk when it wrote its log. The last bucket has no bound.
type Fsyncs []bucket

// bucket counts the writes that took longer than the bound of the previous bucket, and at most its own, in seconds.
type bucket struct{ bound, count float64 }

// ParseFsyncs reads etcd's /metrics, as far as the end of that histogram. Its counts begin at the start of etcd.
func ParseFsyncs(metrics io.Reader) (Fsyncs, error) {
	var (
		all  Fsyncs
		last bucket // with the count of all buckets so far, as in the text
	)
	lines := bufio.NewScanner(metrics)
	for lines.Scan() && len(all) < maxBuckets {
		rest, found := strings.CutPrefix(lines.Text(), fsyncBucket)
		if !found {
			continue
		}

		b, ok := parseBucket(rest)
		if rises := b.bound > last.bound && b.count >= last.count; !ok || !rises {
			return nil, fmt.Errorf("bucket %d of etcd's fsync durations is invalid", len(all)+1)
		}
		all = append(all, bucket{b.bound, b.count - last.count})
		last = b
		if math.IsInf(b.bound, 1) {
			return all, nil
		}
	}
	return nil, errors.Join(errors.New("etcd's metrics have no complete fsync durations"), lines.Err())
}

// parseBucket reads le="0.004"} 17. A large count has an exponent.
func parseBucket(text string) (b bucket, ok bool) {
	labels, value, _ := strings.Cut(text, "} ")
	_, le, _ := strings.Cut(labels, `le="`)
	le, _, _ = strings.Cut(le, `"`)
	bound, boundErr := strconv.ParseFloat(le, 64)
	count, countErr := strconv.ParseFloat(value, 64)
	plausible := (bound <= maxBound || math.IsInf(bound, 1)) && count <= math.MaxInt64
	return bucket{bound, count}, boundErr == nil && countErr == nil && plausible
}

func (f Fsyncs) hasSameBounds(other Fsyncs) bool {
	return slices.EqualFunc(f, other, func(a, b bucket) bool { return a.bound == b.bound })
}

// since returns the writes after an earlier reading with the same bounds. If a count has fallen, etcd has restarted,
// and all writes are new.
func (f Fsyncs) since(earlier Fsyncs) Fsyncs {
	added := slices.Clone(f)
	for i := range added {
		added[i].count -= earlier[i].count
		if added[i].count < 0 {
			return f
		}
	}
	return added
}

// p99 returns the 99th percentile, interpolated as by Prometheus. It is 0 without any write.
func (f Fsyncs) p99() time.Duration {
	var total, lower float64
	for _, b := range f {
		total += b.count
	}

	rank := 0.99 * total
	for _, b := range f {
		if math.IsInf(b.bound, 1) || total == 0 {
			break
		}
		if rank <= b.count {
			lower += (b.bound - lower) * rank / b.count
			break
		}
		rank -= b.count
		lower = b.bound
	}
	return time.Duration(lower * float64(time.Second))
}

// EtcdDisk judges the disk of one etcd member from successive readings. The zero value knows nothing.
type EtcdDisk struct {
	// P99 is the 99th percentile of the writes in the five minutes before the last reading. After the first reading it
	// is that of all writes since etcd started.
	P99 time.Duration
	// Slow begins when P99 has been above SlowFsync for ten minutes. It ends when P99 has been below half of that for as long.
	Slow bool

	readAt  time.Time
	last    Fsyncs
	periods []period
	// contradictedSince is since when P99 has contradicted Slow; zero if it does not.
	contradictedSince time.Time
}

// period holds the writes between two readings.
type period struct {
	end    time.Time
	writes Fsyncs
}

// Known reports whether P99 and Slow are recent enough to be shown.
func (d EtcdDisk) Known(now time.Time) bool { return d.P99 > 0 && now.Sub(d.readAt) < fsyncExpiry }

// WithReading returns the judgement after a further reading.
func (d EtcdDisk) WithReading(reading Fsyncs, now time.Time) EtcdDisk {
	if now.Sub(d.readAt) >= fsyncExpiry || !reading.hasSameBounds(d.last) {
		return EtcdDisk{P99: reading.p99(), readAt: now, last: reading}
	}

	writes := reading.since(d.last)
	d.last = reading
	if writes.p99() == 0 {
		return d // an etcd member without a quorum writes nothing, which says nothing about its disk
	}

	recent := xslices.Without(d.periods, func(p period) bool { return now.Sub(p.end).Abs() >= fsyncWindow })
	sum := slices.Clone(writes)
	for _, p := range recent {
		for i := range sum {
			sum[i].count += p.writes[i].count
		}
	}
	d.P99 = sum.p99()
	d.readAt = now
	d.periods = append(recent, period{now, writes})

	contradicts := (d.Slow && d.P99 < recoveredFsync) || (!d.Slow && d.P99 > SlowFsync)
	switch {
	case !contradicts:
		d.contradictedSince = time.Time{}
	case d.contradictedSince.IsZero() || now.Before(d.contradictedSince):
		d.contradictedSince = now
	case now.Sub(d.contradictedSince) >= fsyncAlertDelay:
		d.Slow = !d.Slow
		d.contradictedSince = time.Time{}
	}
	return d
}
