package osupdate

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/guestos/packages"
)

const (
	// readingMaxAge is how long a reading is used while nothing is known to have changed.
	readingMaxAge = 3 * time.Hour
	// unfinishedMaxAge replaces readingMaxAge for a reading during an installation.
	unfinishedMaxAge = 30 * time.Second
	// retryPause follows a background reading that has failed.
	retryPause = time.Minute
	// restFactor is the pause after a reading, as a multiple of its duration. The host's files change constantly while a user runs apt.
	restFactor = 20
	// refreshMaxAge is how long downloaded lists count as new. A plan and its run both ask for them.
	refreshMaxAge = 5 * time.Minute
)

// cache holds the last reading of each machine. The zero value is ready to use, and is safe for concurrent use.
type cache struct {
	mu    sync.Mutex
	byKey map[string]*entry
}

type entry struct {
	packages      *homelabv1.Packages // without names; nil if they are not known
	bootID, stamp string
	// since is when the reading began. One that began earlier does not replace it.
	since time.Time
	// No background reading begins before rested, or while users is positive. Those are steps, and Watch.
	rested time.Time
	users  int

	refreshed    time.Time
	repositories string
}

func (c *cache) withEntry(key string, f func(*entry)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey == nil {
		c.byKey = map[string]*entry{}
	}
	if c.byKey[key] == nil {
		c.byKey[key] = &entry{}
	}
	f(c.byKey[key])
}

// get returns the packages for an observation, or nil. If they are due to be read, the caller must do so, and then release the machine.
func (c *cache) get(key, bootID, stamp string, now time.Time) (p *homelabv1.Packages, due bool) {
	c.withEntry(key, func(e *entry) {
		if e.packages != nil && e.bootID != bootID {
			e.packages = nil
			e.rested = time.Time{}
		}

		life := readingMaxAge
		if e.packages.GetUnfinished() || e.packages.GetLockedBy() != "" {
			life = unfinishedMaxAge
		}
		outdated := e.packages == nil || e.stamp != stamp || now.Sub(e.since) > life
		p = e.packages
		due = outdated && e.users == 0 && !now.Before(e.rested)
		if due {
			e.users++
		}
	})
	return p, due
}

// suspendReadings prevents background readings of a machine, until the returned function is called.
func (c *cache) suspendReadings(key string) (release func()) {
	c.withEntry(key, func(e *entry) { e.users++ })
	return func() { c.release(key, time.Time{}) }
}

// release allows the next background reading from the given time on.
func (c *cache) release(key string, from time.Time) {
	c.withEntry(key, func(e *entry) {
		e.users--
		e.rested = from
	})
}

// put stores a reading that began at the given time, when the machine had that stamp.
func (c *cache) put(key string, r packages.Reading, stamp string, began time.Time) {
	p := proto.CloneOf(r.Packages)
	p.Names = nil
	p.Versions = nil
	c.withEntry(key, func(e *entry) {
		if !began.Before(e.since) {
			e.packages = p
			e.bootID = r.BootID
			e.stamp = stamp
			e.since = began
		}
	})
}

// invalidate drops the readings up to now, also one that is under way.
func (c *cache) invalidate(key string, now time.Time) {
	c.withEntry(key, func(e *entry) {
		e.packages = nil
		e.since = now
	})
}

// recentRefresh returns the digest of the repositories whose lists are new, or "".
func (c *cache) recentRefresh(key string, now time.Time) (repositories string) {
	c.withEntry(key, func(e *entry) {
		if now.Sub(e.refreshed) < refreshMaxAge {
			repositories = e.repositories
		}
	})
	return repositories
}

func (c *cache) setRefresh(key, repositories string, now time.Time) {
	c.withEntry(key, func(e *entry) {
		e.repositories = repositories
		e.refreshed = now
	})
}
