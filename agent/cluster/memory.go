package cluster

import (
	"sync"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// Limits of one check inside a guest.
const (
	// checkLimit is enough for a guest that has some processor time.
	checkLimit = 5 * time.Second
	// slowCheckLimit is for a guest that was seen to need longer.
	slowCheckLimit = 20 * time.Second
)

// memory is what a Looker remembers of guests: how long a guest needs to answer, and what
// of it is final. Its zero value is ready. Several goroutines may use it.
type memory struct {
	mu sync.Mutex
	of map[string]remembered // by the VM's uuid, which all generations of a guest have
}

type remembered struct {
	generation int32
	// need is how long its slowest check took lately.
	need time.Duration
	// boot is how long its longest boot took lately.
	boot time.Duration
	// cloudInit is how cloud-init ended; nil until it has.
	cloudInit *k3s.CloudInit
	manifests seenManifests
}

func (m *memory) get(id *homelabv1.Identity) remembered {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.of[id.GetUuid()]
	if l.generation != id.GetGeneration() {
		l.generation, l.cloudInit = id.GetGeneration(), nil // on the same hardware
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

// limit is how long a check of the guest may take: three times of what it needed lately.
func (l remembered) limit() time.Duration {
	return min(max(3*l.need, checkLimit), slowCheckLimit)
}

// took records how long a check ran, also one that was cut off at its limit. The limit of a
// guest that has become faster shrinks only after several checks.
func (l *remembered) took(d time.Duration) { l.need = max(d, l.need*3/4) }
