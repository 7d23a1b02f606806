// Package ratelog limits how often the same event is logged: immediately the first time, then once
// a minute with a count. Unauthenticated clients can cause many events, such as refused calls, and
// could otherwise fill the log and the memory.
package ratelog

import (
	"sync"
	"time"
)

const (
	// interval is the shortest time between two reports of the same event.
	interval = time.Minute
	// maxKeys limits how many events are counted separately, because an attacker can choose the
	// key.
	maxKeys = 512
)

// Limiter counts events by key. The zero value is ready to use, and safe for concurrent use.
type Limiter struct {
	mu   sync.Mutex
	seen map[string]*event
}

type event struct {
	count  int // since the last report
	report func(count int)
}

// Report calls report(1) for a new key. It counts repeats for a minute, and then calls report with
// the count. While there are too many keys, all new keys are counted together and passed to rest.
func (l *Limiter) Report(key string, report, rest func(count int)) {
	l.mu.Lock()
	if l.seen == nil {
		l.seen = make(map[string]*event)
	}
	if len(l.seen) >= maxKeys && l.seen[key] == nil {
		key = ""
		report = rest
	}

	if known := l.seen[key]; known != nil {
		known.count++
		l.mu.Unlock()
		return
	}

	l.seen[key] = &event{report: report}
	l.mu.Unlock()
	time.AfterFunc(interval, func() { l.endInterval(key) })
	report(1)
}

// endInterval runs at the end of each interval. It forgets an event that did not happen again.
func (l *Limiter) endInterval(key string) {
	l.mu.Lock()
	known := l.seen[key]
	n := known.count
	if n == 0 {
		delete(l.seen, key)
		l.mu.Unlock()
		return
	}
	known.count = 0
	l.mu.Unlock()
	time.AfterFunc(interval, func() { l.endInterval(key) })
	known.report(n)
}
