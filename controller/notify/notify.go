// Package notify tells people of incidents: a host or guest that has a problem, a lost quorum, a
// certificate that nobody renewed, a run that failed. Each incident gives one notification, and one
// when it is over, also if a controller restarts or several watch: the store remembers what is open.
//
// What could not be sent stays in the store and is sent later. The package has no clock of its own. It works
// when the controller has looked at its hosts, and when a run ends. Which services there are is for
// the library shoutrrr to say.
package notify

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

const (
	// claim is how long nobody else sends to a service that one controller sends to.
	claim = 2 * time.Minute
	// retry is how long a service is left alone that did not take a notice.
	retry = time.Minute
	// stale is how old a notice gets that cannot be sent, and most how many are kept.
	stale = 7 * 24 * time.Hour
	most  = 200
	// certificatesEvery is how often expiring certificates are looked for.
	certificatesEvery = time.Hour
)

// Notices is the part of the store that is needed.
type Notices interface {
	// Change changes the notices and returns them. It can call change several times.
	Change(ctx context.Context, change func(*store.Notices)) (store.Notices, error)
}

// Notifier notifies people. Nil notifies nobody.
type Notifier struct {
	// Fleet stands before each text.
	Fleet string
	Log   *slog.Logger
	Now   func() time.Time
	// Go runs a function beside the caller, until the controller ends.
	Go func(func(context.Context))
	// Ending returns the certificates that should have been renewed by now.
	Ending func(context.Context) ([]*controllerv1.CertificateStatus, error)

	services []service
	quiet    quiet
	sending  atomic.Bool

	mu     sync.Mutex
	last   *store.Notices // as they were in the store; nil before the first look
	ending []*controllerv1.CertificateStatus
	asked  time.Time // for ending
}

// New returns a notifier, or nil when nobody is to be notified. Its fields are the caller's to set.
func New(cfg Config) (*Notifier, error) {
	if !cfg.On() {
		return nil, nil
	}
	services, err := cfg.services()
	if err != nil {
		return nil, err
	}
	q, err := parseQuiet(cfg.Quiet)
	return &Notifier{services: services, quiet: q}, err
}

// Looked compares what was seen with the open incidents. busy says whether a run works on a guest.
func (n *Notifier) Looked(ctx context.Context, st Notices, s *controllerv1.StatusResponse, busy func(guest string) bool) {
	now := n.Now()
	if now.Sub(n.asked) >= certificatesEvery {
		ending, err := n.Ending(ctx)
		if err != nil {
			n.Log.Warn("notifications", "error", err)
			return
		}
		n.ending, n.asked = ending, now
	}
	s.Ending = n.ending
	n.update(ctx, st, subjects(s, busy, now), true)
}

// RunEnded tells of a run that failed, and of the next one that did not.
func (n *Notifier) RunEnded(ctx context.Context, st Notices, r *controllerv1.RunRecord) {
	if n != nil {
		n.update(ctx, st, []subject{runSubject(r)}, false)
	}
}

// update remembers which incidents begin and end, and sends what is due. It asks the store only when
// there is something to do.
func (n *Notifier) update(ctx context.Context, st Notices, now []subject, all bool) {
	at := n.Now()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.last == nil || len(compare(n.last.Open, now, all, at)) > 0 {
		last, err := st.Change(ctx, func(s *store.Notices) { n.apply(s, compare(s.Open, now, all, at), at) })
		if err != nil {
			n.Log.Warn("notifications not stored", "error", err)
			return
		}
		n.last = &last
	}
	if len(n.due(*n.last, at)) > 0 && n.sending.CompareAndSwap(false, true) {
		n.Go(func(ctx context.Context) {
			defer n.sending.Store(false)
			n.deliver(ctx, st)
		})
	}
}

// apply notes the changes, with a notice for each service.
func (n *Notifier) apply(s *store.Notices, changes []change, at time.Time) {
	for _, c := range changes {
		if s.Open[c.key] = c.now; c.ends {
			delete(s.Open, c.key)
		}
		if c.text == "" {
			continue
		}
		for _, to := range n.services {
			s.Last++
			s.Queue = append(s.Queue, store.Notice{ID: s.Last, To: to.id, Text: c.text, Urgent: c.now.Urgent, At: at})
		}
	}
	s.Queue = slices.DeleteFunc(s.Queue, func(q store.Notice) bool { return at.Sub(q.At) > stale })
	s.Queue = s.Queue[max(0, len(s.Queue)-most):]
}

// due are the notices that can be sent now to our services.
func (n *Notifier) due(s store.Notices, at time.Time) []store.Notice {
	var list []store.Notice
	for _, q := range s.Queue {
		ours := slices.ContainsFunc(n.services, func(to service) bool { return to.id == q.To })
		if ours && !at.Before(s.BlockedUntil[q.To]) && (q.Urgent || !n.quiet.holds(at)) {
			list = append(list, q)
		}
	}
	return list
}

// deliver sends what is due. Other controllers leave these services alone meanwhile.
func (n *Notifier) deliver(ctx context.Context, st Notices) {
	var mine []store.Notice
	if !n.change(ctx, st, func(s *store.Notices) {
		mine = n.due(*s, n.Now())
		for _, q := range mine {
			s.BlockedUntil[q.To] = n.Now().Add(claim)
		}
	}) || len(mine) == 0 {
		return
	}
	sent, failed, until := make(map[int64]bool), make(map[string]bool), n.Now().Add(claim/2)
	for _, q := range mine {
		if failed[q.To] || ctx.Err() != nil || n.Now().After(until) {
			continue // it is sent after the next look
		}
		to := n.services[slices.IndexFunc(n.services, func(s service) bool { return s.id == q.To })]
		if err := n.send(ctx, to, q.Text); err != nil {
			n.Log.Warn("notification not sent, it is kept", "error", err)
			failed[q.To] = true
			continue
		}
		sent[q.ID] = true
	}
	n.change(context.WithoutCancel(ctx), st, func(s *store.Notices) {
		s.Queue = slices.DeleteFunc(s.Queue, func(q store.Notice) bool { return sent[q.ID] })
		for _, q := range mine {
			if delete(s.BlockedUntil, q.To); failed[q.To] {
				s.BlockedUntil[q.To] = n.Now().Add(retry)
			}
		}
	})
}

func (n *Notifier) change(ctx context.Context, st Notices, change func(*store.Notices)) bool {
	last, err := st.Change(ctx, change)
	if err != nil {
		n.Log.Warn("notifications not stored", "error", err)
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.last = &last
	return true
}

// send sends one text, or gives up when ctx ends: the library cannot be interrupted.
func (n *Notifier) send(ctx context.Context, to service, text string) error {
	done := make(chan error, 1)
	go func() { done <- to.send(n.Fleet + ": " + text) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Test sends a message to each service now, and returns how that went: the service, and why it failed.
func (n *Notifier) Test(ctx context.Context) []*controllerv1.NotificationResult {
	results := make([]*controllerv1.NotificationResult, len(n.services))
	var all sync.WaitGroup
	for i, to := range n.services {
		all.Go(func() {
			results[i] = &controllerv1.NotificationResult{Service: to.kind}
			if err := n.send(ctx, to, "This is a test. Notifications arrive here."); err != nil {
				results[i].Error = err.Error()
			}
		})
	}
	all.Wait()
	return results
}
