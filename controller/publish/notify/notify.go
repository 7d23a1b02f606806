// Package notify notifies people of incidents: a problem that nothing else causes, or a failed run. Each incident
// causes one notification when it begins, one if it gets worse or changes its kind, one if an automatic repair begins or
// gives up, and one when it ends. The store holds the open incidents, so this holds across restarts and with several controllers.
//
// A notice that cannot be sent stays in the store for a later attempt. The package has no timer: it works after the
// controller has observed its hosts, and when a run ends. The library shoutrrr provides the services.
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
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
)

const (
	// claimTime is how long a controller reserves a service while it sends to it.
	claimTime = 2 * time.Minute
	// retryDelay is the pause after a service refused a notice.
	retryDelay = time.Minute
	// maxFailures is how many notices to a service may fail in a round before only new ones are tried. A service that is down
	// would otherwise get the whole queue every minute.
	maxFailures = 3
	// maxAge and maxQueued bound the unsent notices.
	maxAge    = 7 * 24 * time.Hour
	maxQueued = 200

	testText = "This is a test notification."
)

// Notices is the table of the store that holds incidents and unsent notices.
type Notices interface {
	// Change changes the notices and returns them. It can call change several times.
	Change(ctx context.Context, change func(*store.Notices)) (store.Notices, error)
}

// Notifier sends notifications.
type Notifier struct {
	// Fleet is the prefix of each text.
	Fleet string
	URLs  URLs
	// Reboots tells which boots a run has asked for.
	Reboots Reboots
	Log     *slog.Logger
	Now     func() time.Time
	// Go runs a function in the background. Its context ends with the controller.
	Go func(func(context.Context))

	configured []service
	faults     []string
	quiet      quietHours
	sending    atomic.Bool
	sightings  sightings

	mu   sync.Mutex
	last *store.Notices // as last read from the store; nil before the first update
}

// New returns a notifier that skips the invalid entries of cfg. The caller must set the exported fields.
func New(cfg Config) *Notifier {
	services, faults := cfg.readServices()
	if address, err := cfg.heartbeatURL(); err != nil {
		faults = append(faults, err.Error())
	} else if address != "" {
		heartbeat := serviceOf(heartbeatKind, address)
		heartbeat.configured = true
		services = append(services, heartbeat)
	}

	q, err := parseQuiet(cfg.Quiet)
	if err != nil {
		faults = append(faults, err.Error())
	}
	return &Notifier{configured: services, faults: faults, quiet: q}
}

// Faults says what is wrong with each invalid entry of the configuration, without quoting a URL.
func (n *Notifier) Faults() []string { return n.faults }

// HandleObservation compares the problems of an observed status with the open incidents. healing are the guests that automatic
// repair is going to work on.
func (n *Notifier) HandleObservation(ctx context.Context, st Notices, s *controllerv1.StatusResponse, healing []string) {
	problems := problem.Of(s, n.Now())
	boots := n.findUnplannedBoots(ctx, s)
	n.updateIncidents(ctx, st, func(stored *store.Notices, at time.Time) []change {
		changes := incidentChanges(stored.Open, s, problems, healing, at)
		return withBootChanges(changes, stored, boots, s, problems, at)
	})
}

// HandleRunEnd reports a failed run, and the next run that succeeds. It records the steps that have repaired a guest.
func (n *Notifier) HandleRunEnd(ctx context.Context, st Notices, r *controllerv1.RunRecord, succeeded []*homelabv1.Step) {
	n.updateIncidents(ctx, st, func(stored *store.Notices, at time.Time) []change {
		return append(incidentChangesAfterRun(stored.Open, r, at), repairChanges(stored.Open, succeeded)...)
	})
}

// updateIncidents stores the incidents that begin and end, and sends the notices that are due. It writes to the store only if
// something has changed. Without a service it begins no incident, so that the first service learns of the present problems.
func (n *Notifier) updateIncidents(ctx context.Context, st Notices, changes func(stored *store.Notices, at time.Time) []change) {
	services, _, err := n.loadByPurpose(ctx)
	if err != nil {
		n.Log.Warn("notification URLs not read", "error", err)
	}
	if len(services) == 0 {
		return
	}

	at := n.Now()
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.last == nil || len(changes(n.last, at)) > 0 {
		last, err := st.Change(ctx, func(s *store.Notices) { applyChanges(s, changes(s, at), services, at) })
		if err != nil {
			n.Log.Warn("notifications not stored", "error", err)
			return
		}
		n.last = &last
	}

	if len(n.dueNotices(*n.last, services, at)) > 0 && n.sending.CompareAndSwap(false, true) {
		n.Go(func(ctx context.Context) {
			defer n.sending.Store(false)
			n.sendDueNotices(ctx, st, services)
		})
	}
}

// applyChanges records the changes, and queues a notice for each service.
func applyChanges(s *store.Notices, changes []change, services []service, at time.Time) {
	for _, c := range changes {
		switch {
		case c.boot != nil:
			s.Boots[c.key] = *c.boot
		case c.ends:
			delete(s.Open, c.key)
		default:
			s.Open[c.key] = c.now
		}

		if c.text == "" {
			continue
		}
		for _, to := range services {
			s.Last++
			s.Queue = append(s.Queue, store.Notice{ID: s.Last, To: to.id, Text: c.text, Urgent: c.now.Urgent, Critical: c.critical, At: at})
		}
	}

	s.Queue = slices.DeleteFunc(s.Queue, func(q store.Notice) bool { return at.Sub(q.At) > maxAge })
	s.Queue = s.Queue[max(0, len(s.Queue)-maxQueued):]
}

// dueNotices returns the notices that can be sent to our services now.
func (n *Notifier) dueNotices(s store.Notices, services []service, at time.Time) []store.Notice {
	var list []store.Notice
	for _, q := range s.Queue {
		ours := indexOf(services, q.To) >= 0
		if ours && !at.Before(s.BlockedUntil[q.To]) && (q.Urgent || !n.quiet.contains(at)) {
			list = append(list, q)
		}
	}
	return list
}

// sendDueNotices sends the notices that are due. It reserves their services, so that other controllers do not send to them
// meanwhile.
func (n *Notifier) sendDueNotices(ctx context.Context, st Notices, services []service) {
	var mine []store.Notice
	reserved := n.changeNotices(ctx, st, func(s *store.Notices) {
		mine = n.dueNotices(*s, services, n.Now())
		for _, q := range mine {
			s.BlockedUntil[q.To] = n.Now().Add(claimTime)
		}
	})
	if !reserved || len(mine) == 0 {
		return
	}

	finished, failed := n.sendInOrder(ctx, mine, services)

	n.changeNotices(context.WithoutCancel(ctx), st, func(s *store.Notices) {
		for _, q := range mine {
			delete(s.BlockedUntil, q.To)
		}

		s.Queue = slices.DeleteFunc(s.Queue, func(q store.Notice) bool { return finished[q.ID] })
		for i, q := range s.Queue {
			if why := failed[q.ID]; why != "" {
				s.Queue[i].Failure = why
				s.BlockedUntil[q.To] = n.Now().Add(retryDelay)
			}
		}
	})
}

// sendInOrder sends notices, and returns by ID those that leave the queue, and the failures. A notice that fails again while
// its service accepts a later one is given up, because the service refuses that text.
func (n *Notifier) sendInOrder(ctx context.Context, notices []store.Notice, services []service) (finished map[int64]bool, failed map[int64]string) {
	finished = map[int64]bool{}
	failed = map[int64]string{}
	failedAgain := map[string][]int64{} // by service
	until := n.Now().Add(claimTime / 2)

	for _, q := range notices {
		isRetry := q.Failure != ""
		seemsDown := len(failedAgain[q.To]) >= maxFailures
		if (isRetry && seemsDown) || n.Now().After(until) {
			continue // the next update sends this notice
		}

		err := n.send(ctx, services[indexOf(services, q.To)], q.Text, q.Critical)
		switch {
		case err == nil:
			finished[q.ID] = true
			for _, id := range failedAgain[q.To] {
				n.Log.Warn("notification given up, because its service accepts others", "error", failed[id])
				finished[id] = true
			}
			delete(failedAgain, q.To)
		case ctx.Err() != nil:
			return finished, failed
		default:
			n.Log.Warn("notification not sent, it is kept", "error", err)
			failed[q.ID] = err.Error()
			if isRetry {
				failedAgain[q.To] = append(failedAgain[q.To], q.ID)
			}
		}
	}
	return finished, failed
}

// AddToStatus adds who learns of problems, and what is wrong with the URLs and with the deliveries.
func (n *Notifier) AddToStatus(ctx context.Context, s *controllerv1.StatusResponse) error {
	services, heartbeats, err := n.loadByPurpose(ctx)
	if err != nil {
		return err
	}
	s.Alerting = &controllerv1.Alerting{Notifies: len(services) > 0, Heartbeat: len(heartbeats) > 0}
	s.NotifyFaults = n.faults

	n.mu.Lock()
	defer n.mu.Unlock()
	if n.last == nil {
		return nil
	}

	s.NotifyFailures = map[string]string{}
	for _, q := range n.last.Queue {
		if q.Failure != "" && indexOf(services, q.To) >= 0 {
			s.NotifyFailures[q.To] = q.Failure
		}
	}
	return nil
}

func (n *Notifier) changeNotices(ctx context.Context, st Notices, change func(*store.Notices)) bool {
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

// send sends one text, which begins with the name of the fleet.
func (n *Notifier) send(ctx context.Context, to service, text string, critical bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return to.send(ctx, n.Fleet+": "+text, critical)
}

// Test sends a test message to each service, and returns the results. Each invalid URL of the configuration counts as a failure.
func (n *Notifier) Test(ctx context.Context) ([]*controllerv1.NotificationResult, error) {
	services, _, err := n.loadByPurpose(ctx)
	if err != nil {
		return nil, err
	}

	results := make([]*controllerv1.NotificationResult, len(services))
	var all sync.WaitGroup
	for i, to := range services {
		all.Go(func() {
			results[i] = &controllerv1.NotificationResult{Service: to.kind}
			if err := n.send(ctx, to, testText, false); err != nil {
				results[i].Error = err.Error()
			}
		})
	}
	all.Wait()

	for _, fault := range n.faults {
		results = append(results, &controllerv1.NotificationResult{Service: "unknown", Error: "controller.yaml: " + fault})
	}
	return results, nil
}
