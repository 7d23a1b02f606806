package dispatch

import (
	"context"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/fleet"
)

// servers tracks the servers through which guests can join while a run changes the cluster.
type servers struct {
	run    *run
	guests *guestRecords

	mu          sync.Mutex
	joined      []string        // became servers in this run, in order
	recovered   []string        // found healthy by refresh
	unavailable map[string]bool // stopped or removed by this run, and not back yet
}

// healthyExcept returns the servers other than except: first those that joined in this run, then those that were healthy
// when the run began or at the last refresh.
func (sv *servers) healthyExcept(except string) []fleet.Server {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	r := sv.run
	names := slices.Clone(sv.joined)
	for _, name := range append(r.fleet.HealthyServerNames(r.sp, r.state), sv.recovered...) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == except || sv.unavailable[name] })
	return r.fleet.Servers(r.sp, names, sv.guests.all())
}

// refresh observes which servers are healthy now. There may have been none when the run began, and a guest that the
// run started may have restored the quorum.
func (sv *servers) refresh(ctx context.Context) {
	r := sv.run
	stored, err := r.fleet.ReadRecords(ctx, r.sp)
	if err != nil {
		return // the caller retries
	}
	names := r.fleet.HealthyServerNames(r.sp, r.fleet.ObserveWithRecords(ctx, r.sp, stored, nil, false))
	sv.mu.Lock()
	defer sv.mu.Unlock()
	sv.recovered = names
}

// markUnavailable records that no guest can join through this guest any more.
func (sv *servers) markUnavailable(guest string) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	if sv.unavailable == nil {
		sv.unavailable = make(map[string]bool)
	}
	sv.unavailable[guest] = true
	sv.joined = without(sv.joined, guest)
}

func (sv *servers) markJoined(guest string, isServer bool) {
	sv.mu.Lock()
	defer sv.mu.Unlock()
	delete(sv.unavailable, guest)
	if isServer {
		sv.joined = append(sv.joined, guest)
	}
}
