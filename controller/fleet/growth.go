package fleet

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/xslices"
)

const (
	sampleEvery  = time.Hour
	maxSampleAge = 4 * day // older samples are dropped
	day          = 24 * time.Hour
	// minSamples is the smallest number of samples in which one jump cannot decide the median.
	minSamples = 5
)

// Growth samples the used space of all storages, and estimates how fast it grows.
type Growth struct {
	mu      sync.Mutex
	samples map[string]store.StorageUse // by host
	perDay  map[string]map[string]int64 // by host and storage; the inner maps are replaced and never changed
}

func newGrowth() *Growth {
	return &Growth{samples: map[string]store.StorageUse{}, perDay: map[string]map[string]int64{}}
}

// Restore sets the samples from the store.
func (g *Growth) Restore(samples map[string]store.StorageUse) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for host, use := range samples {
		g.samples[host] = use
		g.perDay[host] = growthOf(use)
	}
}

// Of returns the growth of a host's storages in bytes a day. It omits storages that do not grow.
func (g *Growth) Of(host string) map[string]int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.perDay[host]
}

// SampleStorages adds a sample for each host that answers and is due for one, and stores it.
func (f *Fleet) SampleStorages(ctx context.Context) error {
	for host, s := range f.Observer.All() {
		if use, added := f.Growth.add(host, s, f.Now().UTC()); added {
			if err := f.Store.StorageUse.Put(ctx, host, use); err != nil {
				return err
			}
		}
	}
	return nil
}

// add returns the host's samples, if it has added any.
func (g *Growth) add(host string, s HostState, now time.Time) (next store.StorageUse, added bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	old := g.samples[host]
	if !IsReachable(s) || !fact.IsYes(s.Observation.GetStoragesKnown()) || now.Sub(old.At).Abs() < sampleEvery {
		return next, false
	}

	next = store.StorageUse{At: now, Storages: map[string][]store.UseSample{}}
	for _, st := range s.Observation.GetStorages() {
		outdated := func(u store.UseSample) bool { return now.Sub(u.At) > maxSampleAge || u.At.After(now) }
		list := xslices.Without(old.Storages[st.GetName()], outdated)
		if fact.IsYes(st.GetSpaceKnown()) && st.GetTotalBytes() > 0 {
			list = append(list, store.UseSample{At: now, Bytes: st.GetTotalBytes() - st.GetFreeBytes()})
		}
		next.Storages[st.GetName()] = list
	}

	g.samples[host] = next
	g.perDay[host] = growthOf(next)
	return next, true
}

func growthOf(use store.StorageUse) map[string]int64 {
	all := map[string]int64{}
	for name, samples := range use.Storages {
		if n := bytesPerDay(samples); n > 0 {
			all[name] = n
		}
	}
	return all
}

// bytesPerDay returns the median growth between samples that are a day apart. So neither a new disk nor a backup that
// comes and goes each night counts as growth. While there are few samples, it compares nearer ones.
func bytesPerDay(samples []store.UseSample) int64 {
	if len(samples) < minSamples {
		return 0
	}
	lag := min(int(day/sampleEvery), max(1, (len(samples)-1)/3))
	var rates []float64
	for i, to := range samples[lag:] {
		from := samples[i]
		rates = append(rates, float64(to.Bytes-from.Bytes)/to.At.Sub(from.At).Hours()*day.Hours())
	}
	slices.Sort(rates)
	return int64(rates[(len(rates)-1)/2])
}
