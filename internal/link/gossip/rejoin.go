package gossip

import (
	"context"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	rejoinTick = 500 * time.Millisecond
	// rejoinIdle is the check interval while no peer is missing.
	rejoinIdle = 2 * time.Second
	// rejoinMax is the longest delay between two attempts at one address. After a partition heals,
	// its two sides may take that long to reconnect.
	rejoinMax = 10 * time.Second
)

// rejoin keeps contacting the seeds and the dead peers, because memberlist forgets a dead peer
// after half a minute. Without it, the two sides of a partition would never reconnect. Nor would a
// host that was off while all seeds changed.
type rejoin struct {
	peers *peers
	seeds []netip.AddrPort
	self  netip.AddrPort
	join  func(address string) error
}

// attempt is the retry state of one address. Only run uses it.
type attempt struct {
	next       time.Time
	pause      time.Duration
	inProgress bool
}

func (r *rejoin) run(ctx context.Context) error {
	var group errgroup.Group
	ended := make(chan netip.AddrPort)
	attempts := make(map[netip.AddrPort]*attempt)
	tick := time.NewTicker(rejoinTick)
	defer tick.Stop()

	for {
		targets := r.targets()
		if len(targets) == 0 {
			tick.Reset(rejoinIdle)
		} else {
			tick.Reset(rejoinTick)
		}

		for _, addr := range claimDueTargets(targets, attempts, time.Now()) {
			group.Go(func() error {
				// A peer that answers becomes alive. memberlist logs a failed join at debug level.
				if r.join(addr.String()) == nil {
					r.peers.markJoined(addr)
				}
				select {
				case ended <- addr:
				case <-ctx.Done():
				}
				return nil
			})
		}

		select {
		case <-ctx.Done():
			return group.Wait()
		case addr := <-ended:
			attempts[addr].scheduleRetry(time.Now())
		case <-tick.C:
		}
	}
}

// targets returns the addresses of the seeds and peers that we need to rejoin.
func (r *rejoin) targets() []netip.AddrPort {
	absent, alive := r.peers.addresses()
	var all []netip.AddrPort
	for _, a := range append(absent, r.seeds...) {
		if a != r.self && !alive[a] {
			all = append(all, a)
		}
	}
	return all
}

// claimDueTargets returns the targets to contact now, and marks them as in progress. It forgets addresses that
// are no longer targets, which resets their backoff.
func claimDueTargets(targets []netip.AddrPort, attempts map[netip.AddrPort]*attempt, now time.Time) []netip.AddrPort {
	wanted := make(map[netip.AddrPort]bool)
	var ask []netip.AddrPort
	for _, t := range targets {
		wanted[t] = true
		a := attempts[t]
		if a == nil {
			a = &attempt{pause: rejoinTick}
			attempts[t] = a
		}
		if !a.inProgress && !now.Before(a.next) {
			a.inProgress = true
			ask = append(ask, t)
		}
	}

	for t, a := range attempts {
		if !wanted[t] && !a.inProgress {
			delete(attempts, t)
		}
	}
	return ask
}

func (a *attempt) scheduleRetry(now time.Time) {
	a.inProgress = false
	a.next = now.Add(a.pause)
	a.pause = min(2*a.pause, rejoinMax)
}
