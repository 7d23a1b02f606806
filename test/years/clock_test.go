package years

import (
	"slices"
	"sync"
	"time"
)

const (
	day = 24 * time.Hour
	// longestPause limits how much the pause of an idle loop is lengthened.
	longestPause = 6 * time.Hour
	// A loop with rareInterval or more only makes up for a message that was lost, so it always has the longest pause.
	rareInterval = 5 * time.Minute
)

// firstDay is when each history begins. It is a Monday.
var firstDay = time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)

// pacer skips rounds of idle loops, the more the longer nothing has happened. Any change in the world ends that at the loop's next
// regular round. A timeout of the product therefore still fires, while something is amiss at worst 30 minutes late in the first hour.
type pacer struct {
	mu      sync.Mutex
	stirred time.Time
	isAmiss bool // at the last stir
	pauses  []pause
}

// pause is a lengthened pause of an idle loop.
type pause struct {
	timer       *time.Timer
	began, ends time.Time
	interval    time.Duration
}

// pauseAfter returns how long an idle loop pauses once nothing has happened for some time.
func (p *pacer) pauseAfter(idle time.Duration) time.Duration {
	if idle < 2*time.Minute || (p.isAmiss && idle < 40*time.Minute) {
		return min(4*idle, 30*time.Minute)
	}
	return longestPause
}

// after replaces sleep.AfterIdle.
func (p *pacer) after(interval time.Duration) <-chan time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if interval >= rareInterval {
		return time.After(max(interval, longestPause))
	}

	now := time.Now()
	length := p.pauseAfter(now.Sub(p.stirred)).Truncate(interval)
	if interval <= 0 || length <= interval {
		return time.After(interval)
	}

	timer := time.NewTimer(length)
	p.pauses = slices.DeleteFunc(p.pauses, func(old pause) bool { return !old.ends.After(now) })
	p.pauses = append(p.pauses, pause{timer: timer, began: now, ends: now.Add(length), interval: interval})
	return timer.C
}

// stir says that something has happened. isAmiss says that the product may now wait for a timeout.
func (p *pacer) stir(isAmiss bool) {
	p.wake(longestPause)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.stirred = time.Now()
	p.isAmiss = isAmiss
}

// wake lets each loop with at most that interval have its next regular round.
func (p *pacer) wake(longestInterval time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	isDue := func(long pause) bool { return long.interval <= longestInterval }
	for _, long := range p.pauses {
		if isDue(long) && long.ends.After(now) {
			long.timer.Reset(long.interval - now.Sub(long.began)%long.interval)
		}
	}
	p.pauses = slices.DeleteFunc(p.pauses, isDue)
}

// untilTimeOfDay returns the time until the next moment that is so long after midnight.
func untilTimeOfDay(sinceMidnight time.Duration) time.Duration {
	left := time.Until(time.Now().Truncate(day).Add(sinceMidnight))
	if left <= 0 {
		return left + day
	}
	return left
}
