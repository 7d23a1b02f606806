package web

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/sys/version"
)

const (
	// statusInterval is how often the hosts are observed while a page is open. runsInterval is how often the watcher
	// checks for a new run, which is cheap.
	statusInterval = 2 * time.Second
	runsInterval   = 300 * time.Millisecond
	// statusMaxAge is the age up to which a new page uses the cached status.
	statusMaxAge = 5 * time.Second
	// recheckInterval is how often guests are checked from inside while there is a problem, to see when it ends.
	recheckInterval = 5 * time.Second
	// statusTimeout is the timeout of one Status call. The controller gives up on hosts that hang before that.
	statusTimeout = time.Minute
	// staleAfter is the age from which a status is stale. A host that hangs delays a status by only a few seconds.
	staleAfter = 15 * time.Second
	// pageTimeout is how long a new page waits for a status.
	pageTimeout = 8 * time.Second
)

// snapshot is the current state, which all open pages share. Its contents are never modified.
type snapshot struct {
	fleet *report // of the latest answer
	// answered is the time of that answer, without a monotonic reading, because that clock stands still while a laptop
	// sleeps. It is zero before the first answer.
	answered time.Time
	err      error // why the latest Status call failed
	// requests are current only while isFollowing is set.
	requests    requestLogs
	isFollowing bool
	seq         int // rises with each change
}

// report returns the fleet as it is known at a time. The only problem of old data is that the controller does not respond.
func (n snapshot) report(at time.Time) *report {
	if n.err == nil && at.Sub(n.answered) < staleAfter {
		return n.fleet
	}
	reason := "the status request is taking too long"
	if n.err != nil {
		reason = errorText(n.err)
	}
	problems := problem.OfUnreachableController(reason, n.answered)
	if host := n.requests.rebootingHost(at); host != "" {
		problems[0].Title = rebootHeadline(host)
	}
	r := newReport(n.fleet.StatusResponse, problems)
	r.stale = true
	return r
}

func rebootHeadline(host string) string { return host + " is rebooting" }

func (n snapshot) version() string { return fmt.Sprint(n.seq) }

// runsVersion returns a value that changes when a run starts or ends.
func (n snapshot) runsVersion() (version string) {
	for _, logs := range n.requests {
		r := logs.last().record
		version += fmt.Sprintln(r.GetRun(), r.GetState(), r.GetGoalContinues())
	}
	return version
}

// runVersion returns a value that changes with each event of a run or its other phases, each second while they last, and with the
// problems after their end.
func (n snapshot) runVersion(run string, at time.Time) string {
	number, _ := strconv.ParseInt(run, 10, 64) // no run has the number 0
	logs := n.requests.find(number)
	if logs.isOpen(at) {
		return fmt.Sprint(n.runsVersion(), logs.last().events, at)
	}
	return fmt.Sprint(n.runsVersion(), n.fleet.failedGoals())
}

// guestVersion returns a value that changes with the state of a guest, and when one of its steps starts or ends.
func (n snapshot) guestVersion(name string, at time.Time) string {
	g := n.fleet.guest(name)
	text := fmt.Sprint(n.runsVersion(), g.GetHealth(), g.GetPower(), g.GetGeneration(), g.GetAddresses())
	for _, k := range n.fleet.retainedDisks() { // whether an undo is offered also depends on the other guests
		text += fmt.Sprint(k.GetVmid(), remediation.FromProtos(k.GetWaysOut()))
	}
	for _, p := range n.fleet.problemsOfGuest(name) {
		text += fmt.Sprint(p.ID(), p.Severity, p.Advice(), formatAge(p.Since, at))
	}
	for _, logs := range n.requests {
		for _, s := range logs.last().steps {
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
	clock  func() time.Time

	mu       sync.Mutex
	now      snapshot
	ended    time.Time     // when the latest Status call ended
	asking   chan struct{} // closed when the present Status call ends; nil without one
	checking bool          // whether guests are being checked from inside
	checked  time.Time     // when that last began
	change   chan struct{} // closed at the next change
	viewers  int
	stop     context.CancelFunc // stops the polling
}

func newWatcher(ctx context.Context, o Options) *watcher {
	return &watcher{
		life: ctx, client: o.Client, log: o.Log, clock: func() time.Time { return o.Now().Round(0) },
		now: snapshot{fleet: newReport(nil, nil)}, change: make(chan struct{}),
	}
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

// recentReport returns the fleet for a new page. It asks the controller, unless that has just happened.
func (w *watcher) recentReport(ctx context.Context) *report {
	w.mu.Lock()
	now := w.now
	cached := w.clock().Sub(w.ended) < statusMaxAge
	busy := w.asking != nil
	w.mu.Unlock()

	// A call that hangs must not delay a page that has something true to show.
	showsLastResult := busy && (now.err != nil || !now.report(w.clock()).stale)
	if !cached && !showsLastResult {
		select {
		case <-w.requestStatus():
		case <-time.After(pageTimeout):
		case <-ctx.Done():
		}
		now, _ = w.current()
	}
	return now.report(w.clock())
}

// expire makes the next page ask the controller again.
func (w *watcher) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = time.Time{}
}

// requestStatus starts a Status call unless one is under way. The channel is closed when the snapshot has its result.
func (w *watcher) requestStatus() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.asking == nil {
		w.asking = make(chan struct{})
		go w.observe()
	}
	return w.asking
}

func (w *watcher) observe() {
	ctx, cancel := context.WithTimeout(w.life, statusTimeout)
	defer cancel()

	resp, err := w.client.Status(ctx, &controllerv1.StatusRequest{Fresh: true})
	at := w.clock()
	fleet := judgeStatus(resp, at)

	w.set(func(now *snapshot) {
		close(w.asking)
		w.asking = nil
		w.ended = at
		now.err = err
		if err != nil {
			return
		}

		now.fleet = fleet
		now.answered = at
		recheck := mayHaveEnded(fleet.problems) && at.Sub(w.checked) >= recheckInterval
		if !w.checking && (needsCheck(fleet) || recheck) {
			w.checking = true
			w.checked = at
			go w.checkGuests()
		}
	})
}

// judgeStatus returns the report of a status. If the controller was upgraded while hlctl dashboard runs, the report has only
// the hosts, and that problem.
func judgeStatus(resp *controllerv1.StatusResponse, at time.Time) *report {
	if other := problem.OfClient(version.String(), resp.GetVersion()); len(other) > 0 {
		return newReport(&controllerv1.StatusResponse{Hosts: resp.GetHosts()}, other)
	}
	return newReport(resp, problem.Of(resp, at))
}

// checkGuests makes the controller check the guests from inside, so that the next status has the result. It runs beside the
// polling, because a guest that hangs delays it for longer than a status stays current.
func (w *watcher) checkGuests() {
	ctx, cancel := context.WithTimeout(w.life, statusTimeout)
	defer cancel()
	if _, err := w.client.Status(ctx, &controllerv1.StatusRequest{Fresh: true, Looks: true}); err != nil {
		w.log.Debug("guests not checked", "error", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checking = false
	w.ended = time.Time{}
}

// needsCheck reports whether guests and the cluster should be checked from inside now. Otherwise the controller's own
// periodic check is enough, even for a page that stays open all day.
func needsCheck(r *report) bool {
	hasOldVoters := func(one *report) bool { return countsAsVoter(one, isOff) || countsAsVoter(one, r.isUnseen) }
	return slices.ContainsFunc(r.specs(), hasOldVoters) || slices.ContainsFunc(problem.AllGuests(r.StatusResponse), func(g *controllerv1.GuestStatus) bool {
		word := r.health(g)
		return !r.isUnseen(g) && (word == "booting" || word == "unknown")
	})
}

// mayHaveEnded reports whether something is down whose recovery only a check from inside shows.
func mayHaveEnded(problems problem.List) bool {
	return slices.ContainsFunc(problems, func(p problem.Problem) bool {
		return p.Severity == problem.Critical && (p.Subject.Type == problem.Guest || p.Subject.Type == problem.Cluster)
	})
}

// registerPage registers an open page until leave is called, and returns the number of open pages. The first page starts the polling.
func (w *watcher) registerPage() (open int, leave func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.viewers++
	if w.viewers == 1 {
		ctx, stop := context.WithCancel(w.life)
		w.stop = stop
		go w.watchStatus(ctx)
		go w.watchRuns(ctx)
	}

	return w.viewers, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.viewers--
		if w.viewers == 0 {
			w.stop()
			w.now.isFollowing = false
		}
	}
}

func (w *watcher) watchStatus(ctx context.Context) {
	for sleep.For(ctx, statusInterval) {
		select {
		case <-w.requestStatus():
		case <-ctx.Done():
		}
	}
}
