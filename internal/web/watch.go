package web

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/sleep"
)

const (
	// statusEvery is how often the hosts are observed while a page is open. runsEvery is how often the watcher
	// checks for a new run, which is cheap.
	statusEvery = 2 * time.Second
	runsEvery   = 300 * time.Millisecond
	// statusMaxAge is the age up to which a new page uses the cached status.
	statusMaxAge = 5 * time.Second
	// recheckEvery is how often guests are checked from inside while there is a problem, to see when it ends.
	recheckEvery = 5 * time.Second
	// statusLimit is the timeout of one Status call. The controller gives up on hosts that hang before that.
	statusLimit = time.Minute
)

// snapshot is the current state, which all open pages share. Its contents are never modified.
type snapshot struct {
	status *controllerv1.StatusResponse // nil before the first answer
	err    error                        // why the latest Status call failed
	run    *runLog                      // the latest run that was followed; nil for none
	seq    int                          // rises with each change
}

func (n snapshot) version() string { return fmt.Sprint(n.seq) }

// ofRuns returns a value that changes when a run starts or ends.
func (n snapshot) ofRuns() string {
	if n.run == nil {
		return ""
	}
	return fmt.Sprint(n.run.record.GetRun(), n.run.record.GetState())
}

// ofRun returns a value that changes with each event of a run, and each second while the run lasts.
func (n snapshot) ofRun(run string, at time.Time) string {
	if n.run == nil || fmt.Sprint(n.run.record.GetRun()) != run {
		return ""
	}
	if n.run.record.GetState() != stateRunning {
		return n.run.record.GetState()
	}
	return fmt.Sprint(n.run.events, at)
}

// ofGuest returns a value that changes with the state of a guest, and when one of its steps starts or ends.
func (n snapshot) ofGuest(name string) string {
	text := n.ofRuns()
	for _, g := range allGuests(n.status) {
		if g.GetName() == name {
			text += fmt.Sprint(g.GetHealth(), g.GetPower(), g.GetSignal(), g.GetGeneration(), g.GetParked())
		}
	}
	if n.run != nil {
		for _, s := range n.run.steps {
			if s.guest == name {
				text += s.id + s.state
			}
		}
	}
	return text
}

// watcher polls the controller for all open pages. It stops when no page is open.
type watcher struct {
	life   context.Context
	client controllerv1.ControllerServiceClient
	log    *slog.Logger

	observing sync.Mutex // held during a Status call
	checked   time.Time  // when guests were last checked from inside; guarded by observing
	mu        sync.Mutex
	now       snapshot
	at        time.Time     // of the status
	change    chan struct{} // closed at the next change
	viewers   int
	stop      context.CancelFunc // stops the polling
}

func newWatcher(ctx context.Context, client controllerv1.ControllerServiceClient, log *slog.Logger) *watcher {
	return &watcher{life: ctx, client: client, log: log, change: make(chan struct{})}
}

// current returns the snapshot, and a channel that is closed at its next change.
func (w *watcher) current() (snapshot, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now, w.change
}

// set changes the snapshot and wakes all open pages.
func (w *watcher) set(change func(now *snapshot)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.now)
	w.now.seq++
	close(w.change)
	w.change = make(chan struct{})
}

// status returns the cached status of the fleet if it is recent, and otherwise asks the controller.
func (w *watcher) status(ctx context.Context) (*controllerv1.StatusResponse, error) {
	if !w.observing.TryLock() {
		if now, _ := w.current(); now.status != nil {
			return now.status, now.err // a host that hangs must not delay the page
		}
		w.observing.Lock()
	}
	defer w.observing.Unlock()
	w.mu.Lock()
	now, at := w.now, w.at
	w.mu.Unlock()
	if now.status != nil && now.err == nil && time.Since(at) < statusMaxAge {
		return now.status, nil
	}
	return w.observe(ctx)
}

// expire makes the next page ask the controller again.
func (w *watcher) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.at = time.Time{}
}

// observe asks for the current status of the fleet. The caller holds w.observing.
func (w *watcher) observe(ctx context.Context) (*controllerv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, statusLimit)
	defer cancel()
	resp, err := w.client.Status(ctx, &controllerv1.StatusRequest{Fresh: true})
	if err == nil && (needsCheck(resp) || hasProblem(resp) && time.Since(w.checked) >= recheckEvery) {
		w.checked = time.Now()
		resp, err = w.client.Status(ctx, &controllerv1.StatusRequest{Fresh: true, Looks: true})
	}
	if ctx.Err() == context.Canceled {
		return nil, ctx.Err() // a cancelled call says nothing about the fleet
	}
	w.set(func(now *snapshot) {
		if now.err = err; err == nil {
			now.status, w.at = resp, time.Now()
		}
	})
	return resp, err
}

// needsCheck reports whether guests and the cluster should be checked from inside now: a guest boots, or a server
// is off but still counts as a healthy voter. Otherwise the controller's own periodic check is enough, even for a
// page that stays open all day.
func needsCheck(resp *controllerv1.StatusResponse) bool {
	reached, off := map[string]bool{}, map[string]bool{}
	for _, h := range resp.GetHosts() {
		reached[h.GetName()] = answers(h)
	}
	for _, g := range resp.GetGuests() {
		if word := guestState(g).Word; reached[g.GetHost()] && (word == "booting" || word == "unknown") {
			return true
		}
		off[g.GetName()] = !reached[g.GetHost()] || g.GetPower() != homelabv1.Power_POWER_RUNNING
	}
	return slices.ContainsFunc(resp.GetCluster().GetMembers(), func(m *controllerv1.MemberStatus) bool {
		return off[m.GetGuest()] && fact.IsYes(m.GetMember().GetHealthy())
	})
}

// hasProblem reports whether the status shows a problem of a guest or the cluster. The problem may have ended
// since.
func hasProblem(resp *controllerv1.StatusResponse) bool {
	return slices.ContainsFunc(resp.GetGuests(), func(g *controllerv1.GuestStatus) bool { return guestState(g).Class == bad }) ||
		slices.ContainsFunc(resp.GetCluster().GetFindings(), (*controllerv1.ClusterFinding).GetBad)
}

// join registers an open page until leave is called. The first page starts the polling.
func (w *watcher) join() (leave func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.viewers++; w.viewers == 1 {
		ctx, stop := context.WithCancel(w.life)
		w.stop = stop
		go w.watchStatus(ctx)
		go w.watchRuns(ctx)
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.viewers--; w.viewers == 0 {
			w.stop()
		}
	}
}

func (w *watcher) watchStatus(ctx context.Context) {
	for sleep.For(ctx, statusEvery) {
		w.observing.Lock()
		_, err := w.observe(ctx)
		w.observing.Unlock()
		if err != nil && ctx.Err() == nil {
			w.log.Debug("status not read", "error", err)
		}
	}
}

// watchRuns follows each new run.
func (w *watcher) watchRuns(ctx context.Context) {
	var ended int64 // the latest run that is known to have ended
	for {
		resp, err := w.client.ListRuns(ctx, &controllerv1.ListRunsRequest{Limit: 1})
		if err == nil && len(resp.GetRuns()) > 0 && resp.GetRuns()[0].GetRun() != ended {
			latest := resp.GetRuns()[0]
			if err = w.follow(ctx, latest.GetRun()); err == nil {
				ended = latest.GetRun()
				continue
			}
		}
		if err != nil && ctx.Err() == nil {
			w.log.Debug("runs not followed", "error", err)
		}
		if !sleep.For(ctx, runsEvery) {
			return
		}
	}
}

// follow keeps the log of a run up to date until the run ends.
func (w *watcher) follow(ctx context.Context, run int64) error {
	log, err := readRun(ctx, w.client, run)
	if err != nil {
		return err
	}
	known := log.events
	tell := func() {
		shown := log.clone()
		w.set(func(now *snapshot) { now.run = shown })
	}
	tell()
	if log.record.GetState() != stateRunning {
		return nil
	}
	return eachEvent(ctx, w.client, run, true, func(part *controllerv1.FollowRunResponse) {
		if part.GetEvent() != nil && known > 0 {
			known-- // it is in the log already
			return
		}
		log.add(part)
		tell()
	})
}
