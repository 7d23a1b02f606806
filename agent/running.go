package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/daemon"
	"github.com/homeiac/homelab/internal/errdefs"
)

// runningStep is a step in progress. It buffers its events until it ends, so that every caller gets
// all of them.
type runningStep struct {
	step    *homelabv1.Step
	run     int64
	since   time.Time
	timeout time.Duration
	handle  func(context.Context, step.Emit) (*agentv1.StepResult, error)

	mu      sync.Mutex
	events  []*homelabv1.Event
	changed chan struct{} // closed and replaced at each event and when the step ends
	phase   string
	ended   bool
	result  *agentv1.StepResult
	err     error
}

// runningSteps tracks the steps in progress on this agent, at most one per guest.
type runningSteps struct {
	host string
	log  *slog.Logger

	mu    sync.Mutex
	byKey map[string]*runningStep
	// succeeded has the last step of each key that has succeeded. Its result may not have reached the controller.
	succeeded map[string]succeededStep
	begun     chan *runningStep
	// shuttingDown is closed when shutdown begins, and stopped when the last step has ended.
	shuttingDown, stopped chan struct{}
	supervisor            *daemon.Supervisor    // may be nil
	onCall                func(*homelabv1.Call) // receives each program call; may be nil
}

func newRunningSteps(host string, log *slog.Logger) *runningSteps {
	return &runningSteps{
		host: host, log: log, byKey: make(map[string]*runningStep), succeeded: make(map[string]succeededStep), begun: make(chan *runningStep),
		shuttingDown: make(chan struct{}), stopped: make(chan struct{}),
	}
}

// run executes the steps that begin passes to it, until ctx ends. Steps run under ctx, not under
// the call that requested them. When ctx ends, waits and transfers stop at once, and a program that
// works on a VM gets up to step.StopGrace to finish. Then run returns.
//
// This loop also feeds the watchdog. It never blocks on a step, so a hung qm does not get the agent
// killed.
func (s *runningSteps) run(ctx context.Context) error {
	var steps sync.WaitGroup
	defer close(s.stopped)
	beat, stop := s.supervisor.WatchdogTicks()
	defer stop()

	begun := s.begun
	ends := ctx.Done()
	done := make(chan struct{})
	for {
		select {
		case <-ends:
			close(s.shuttingDown)
			begun = nil
			ends = nil
			go func() { steps.Wait(); close(done) }()
		case <-done:
			return nil
		case r := <-begun:
			steps.Go(func() { r.execute(ctx, s.host, s.log, s.onCall) })
		case <-beat:
			s.list() // takes the locks, so that a deadlock also stops the watchdog
			s.supervisor.FeedWatchdog()
		}
	}
}

// begin starts a step under key. It returns ErrBusy while another step holds the key. During
// shutdown, begin waits for the last step to end before it returns ErrUnavailable. Otherwise the
// controller would retry at once, and give up before the agent has restarted.
func (s *runningSteps) begin(ctx context.Context, key string, r *runningStep) error {
	r.since = time.Now()
	r.changed = make(chan struct{})

	s.mu.Lock()
	if other := s.byKey[key]; other != nil {
		s.mu.Unlock()
		phase := other.currentPhase()
		return errdefs.Errorf(errdefs.ErrBusy, "step %s of run %d has been running for %s (%s)", other.step.GetId(), other.run,
			time.Since(other.since).Round(time.Second), cmp.Or(phase, "just started"))
	}
	s.byKey[key] = r
	s.mu.Unlock()

	handle := r.handle
	r.handle = func(ctx context.Context, e step.Emit) (*agentv1.StepResult, error) {
		// Release the key before the result is reported: the controller may send the next step at
		// once.
		defer s.remove(key)
		result, err := handle(ctx, e)
		if err == nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.succeeded[key] = succeededStep{r.run, r.step.GetId(), result}
		}
		return result, err
	}

	select {
	case s.begun <- r:
		return nil
	case <-s.stopped:
		s.remove(key)
		return errdefs.Errorf(errdefs.ErrUnavailable, "the host agent is shutting down")
	case <-ctx.Done():
		s.remove(key)
		return ctx.Err()
	}
}

// succeededStep is the result of one step of a run.
type succeededStep struct {
	run    int64
	step   string
	result *agentv1.StepResult
}

// findSucceeded returns the result of an earlier attempt at a step, or nil. A second reset or restart would interrupt the guest again.
func (s *runningSteps) findSucceeded(req *agentv1.RunRequest) *agentv1.StepResult {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last := s.succeeded[stepKey(req)]; last.run == req.GetFence().GetRun() && last.step == req.GetStep().GetId() {
		return last.result
	}
	return nil
}

func (s *runningSteps) remove(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byKey, key)
}

// list returns the running steps, sorted by id. It omits those that give way, because no run waits for them.
func (s *runningSteps) list() []*homelabv1.StepInFlight {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*homelabv1.StepInFlight, 0, len(s.byKey))
	for _, r := range s.byKey {
		if action.GivesWay(r.step) {
			continue
		}
		out = append(out, &homelabv1.StepInFlight{
			Step: r.step.GetId(), Guest: r.step.GetGuest(), Run: r.run, Since: timestamppb.New(r.since), Phase: r.currentPhase(),
			Long: action.IsLong(r.step),
		})
	}
	slices.SortFunc(out, func(a, b *homelabv1.StepInFlight) int { return cmp.Compare(a.GetStep(), b.GetStep()) })
	return out
}

// stepOnVM returns the id of a running step that works on the VM, if there is one.
func (s *runningSteps) stepOnVM(vmid int32) (step string, yes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.byKey {
		if r.step.GetVmid() == vmid || r.step.GetHolderVmid() == vmid {
			return r.step.GetId(), true
		}
	}
	return "", false
}

func (r *runningStep) currentPhase() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.phase
}

// execute runs the step to completion. called receives each program call, and may be nil.
func (r *runningStep) execute(life context.Context, host string, log *slog.Logger, called func(*homelabv1.Call)) {
	ctx, cancel := context.WithTimeout(life, r.timeout)
	defer cancel()
	log = log.With("step", r.step.GetId(), "run", r.run)
	result, err := r.runWithRecover(ctx, log, func(e *homelabv1.Event) {
		if e.GetTime() == nil {
			e.Time = timestamppb.Now()
		}
		e.Run = r.run
		e.Step = r.step.GetId()
		e.Guest = r.step.GetGuest()
		e.Host = host
		if c := e.GetCall(); c != nil {
			log.Info("call", "program", c.GetProgram(), "args", c.GetArgs(), "exit", c.GetExit(),
				"took", c.GetTook().AsDuration(), "mutating", c.GetMutating(), "error", c.GetError())
			if called != nil {
				called(c)
			}
		}

		r.mu.Lock()
		defer r.mu.Unlock()
		r.events = append(r.events, e)
		if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS {
			r.phase = cmp.Or(e.GetText(), e.GetPhase())
		}
		r.wakeFollowers()
	})

	took := time.Since(r.since).Round(time.Millisecond)
	if err != nil && life.Err() != nil {
		// Whatever the error was, the agent is shutting down, so the controller must observe again.
		err = errdefs.Errorf(errdefs.ErrUnavailable, "%w: %w", errShuttingDown, err)
	}
	if err != nil {
		log.Warn("step failed", "took", took, "error", err)
	} else {
		log.Info("step done", "took", took, "changed", result.GetChanged())
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	r.result = result
	r.err = err
	r.wakeFollowers()
}

// runWithRecover runs the handler and recovers from a panic, so that one step cannot crash the agent and
// all other steps.
func (r *runningStep) runWithRecover(ctx context.Context, log *slog.Logger, e step.Emit) (result *agentv1.StepResult, err error) {
	defer func() {
		if p := recover(); p != nil {
			log.Error("panic in a step", "stack", string(debug.Stack()))
			err = fmt.Errorf("internal error in step %s; for details, on the host: journalctl -u hl-agent", r.step.GetId())
		}
	}()
	return r.handle(ctx, e)
}

// wakeFollowers notifies the callers of follow. r.mu must be held.
func (r *runningStep) wakeFollowers() {
	close(r.changed)
	r.changed = make(chan struct{})
}

// follow sends all events of the step, from the first, and returns its result. If ctx ends or send
// fails, follow returns and the step keeps running.
func (r *runningStep) follow(ctx context.Context, send func(*homelabv1.Event) error) (*agentv1.StepResult, error) {
	for n := 0; ; {
		r.mu.Lock()
		events := r.events[n:]
		changed := r.changed
		ended := r.ended
		result := r.result
		err := r.err
		r.mu.Unlock()

		for _, e := range events {
			if err := send(e); err != nil {
				return nil, err
			}
		}
		n += len(events)
		if ended {
			return result, err
		}
		if len(events) > 0 {
			continue
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
