package cluster

import (
	"sync"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// Timeouts of one check inside a guest.
const (
	// checkTimeout is enough for a guest that is not starved of CPU.
	checkTimeout = 5 * time.Second
	// slowCheckTimeout is the maximum, for a guest that was slow before.
	slowCheckTimeout = 20 * time.Second
)

// guestCache holds what an Inspector remembers about guests: their response times, and facts that no longer
// change. The zero value is ready to use, and is safe for concurrent use.
type guestCache struct {
	mu     sync.Mutex
	byUUID map[string]cachedGuest // by the VM's uuid, which is the same in all generations of a guest
}

type cachedGuest struct {
	generation int32
	// slowestCheck is the duration of the guest's slowest recent check.
	slowestCheck time.Duration
	// boot is the duration of the guest's longest recent boot.
	boot time.Duration
	// cloudInit is cloud-init's final result, or nil until it has finished.
	cloudInit *k3s.CloudInit
	manifests cachedManifests
}

func (m *guestCache) get(id *homelabv1.Identity) cachedGuest {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.byUUID[id.GetUuid()]
	if l.generation != id.GetGeneration() {
		// Keep the timings: the hardware is the same.
		l.generation = id.GetGeneration()
		l.cloudInit = nil
	}
	return l
}

func (m *guestCache) update(id *homelabv1.Identity, f func(*cachedGuest)) {
	l := m.get(id)
	f(&l)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byUUID == nil {
		m.byUUID = map[string]cachedGuest{}
	}
	m.byUUID[id.GetUuid()] = l
}

// checkTimeout returns the timeout for a check: three times the slowest recent check, within bounds.
func (l cachedGuest) checkTimeout() time.Duration {
	return min(max(3*l.slowestCheck, checkTimeout), slowCheckTimeout)
}

// recordDuration records the duration of a check, including a check that timed out. When a guest gets faster,
// its timeout shrinks gradually.
func (l *cachedGuest) recordDuration(d time.Duration) { l.slowestCheck = max(d, l.slowestCheck*3/4) }
