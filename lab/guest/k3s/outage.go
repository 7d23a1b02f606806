package k3s

import (
	"context"
	"sync"
	"time"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// On a real system, a Node's grace period (40 s) outlasts an election of etcd (5 to 10 s). The lab's does not: no kubelet can
// renew its lease during an election, or while the whole machine stalls, and all Nodes would look unreachable after it.
// A server notices such an outage because the heartbeats of its own kubelet are late too.

// outage tracks the heartbeats of a server's own kubelet.
type outage struct {
	mu      sync.Mutex
	beat    time.Time // the last heartbeat
	resumed time.Time // the last heartbeat that was late
}

// recordHeartbeat records a heartbeat. It is late when the one before is older than late.
func (o *outage) recordHeartbeat(now time.Time, late time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.beat.IsZero() && now.Sub(o.beat) > late {
		o.resumed = now
	}
	o.beat = now
}

// isRecent reports whether the next heartbeat is late, or a late one has only just arrived.
func (o *outage) isRecent(now time.Time, late time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	overdue := !o.beat.IsZero() && now.Sub(o.beat) > late
	return overdue || now.Sub(o.resumed) < late
}

// lateBeat returns the time in which every kubelet that runs renews its lease.
func (s *server) lateBeat() time.Duration { return 2 * ms(s.o.Settings().HeartbeatMs) }

// settledLeases returns the leases of the Nodes. If one has expired in an outage, it first gives the kubelets the
// time to renew them.
func (s *server) settledLeases(ctx context.Context) (map[string]*lease, error) {
	var until time.Time
	for {
		leases, err := s.store().leases(ctx)
		now := time.Now()
		if until.IsZero() {
			until = now.Add(s.lateBeat()) // after the first read, which waits for the election
		}

		expired := false
		for _, l := range leases {
			expired = expired || !l.isValid(now, s.nodeGracePeriod())
		}
		if !expired || s.hasNoSpaceAlarm() || now.After(until) || !s.outage.isRecent(now, s.lateBeat()) {
			return leases, err
		}
		if !sleep.For(ctx, s.lateBeat()/20) {
			return nil, ctx.Err()
		}
	}
}
