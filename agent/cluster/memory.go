package cluster

import (
	"sync"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// Timeouts of one check inside a guest.
const (
	// checkLimit is enough for a guest that is not starved of CPU.
	checkLimit = 5 * time.Second
	// slowCheckLimit is the maximum, for a guest that was slow before.
	slowCheckLimit = 20 * time.Second
)

// memory holds what an Inspector remembers about guests: their response times, and facts that no longer
// change. The zero value is ready to use, and is safe for concurrent use.
type memory struct {
	mu sync.Mutex
	of map[string]remembered // by the VM's uuid, which is the same in all generations of a guest
}

type remembered struct {
	generation int32
	// need is the duration of the guest's slowest recent check.
	need time.Duration
	// boot is the duration of the guest's longest recent boot.
	boot time.Duration
	// cloudInit is cloud-init's final result, or nil until it has finished.
	cloudInit *k3s.CloudInit
	manifests seenManifests
}

func (m *memory) get(id *homelabv1.Identity) remembered {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.of[id.GetUuid()]
	if l.generation != id.GetGeneration() {
		// Keep the timings: the hardware is the same.
		l.generation = id.GetGeneration()
		l.cloudInit = nil
	}
	return l
}

func (m *memory) change(id *homelabv1.Identity, f func(*remembered)) {
	l := m.get(id)
	f(&l)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.of == nil {
		m.of = map[string]remembered{}
	}
	m.of[id.GetUuid()] = l
}

// limit returns the timeout for a check: three times the slowest recent check, within bounds.
func (l remembered) limit() time.Duration {
	return min(max(3*l.need, checkLimit), slowCheckLimit)
}

// took records the duration of a check, including a check that timed out. When a guest gets faster,
// its timeout shrinks gradually.
func (l *remembered) took(d time.Duration) { l.need = max(d, l.need*3/4) }
