package agent

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/daemon"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/test/expect"
)

// slowQM is a driver with a slow Start, whose qm keeps running when the call is cancelled.
type slowQM struct {
	driver.Full
	takes  time.Duration
	starts int
}

func (q *slowQM) Start(ctx context.Context, _ *driverv1.StartRequest, _ driver.Report) (*homelabv1.VirtualMachine, error) {
	q.starts++
	if !sleep.For(ctx, q.takes) {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "qm start 201 is still at work: %w", ctx.Err())
	}
	return &homelabv1.VirtualMachine{Vmid: 201}, nil
}

// stepRunner runs an agent's steps without a host.
type stepRunner struct {
	*runningSteps
	qm       *slowQM
	shutDown context.CancelFunc
	stopped  chan time.Time // when run returned
}

func newStepRunner(t *testing.T, qm time.Duration, told *daemon.Supervisor) *stepRunner {
	t.Helper()
	f := &stepRunner{runningSteps: newRunningSteps("pve1", slog.New(slog.DiscardHandler)), qm: &slowQM{takes: qm}, stopped: make(chan time.Time, 1)}
	f.supervisor = told
	ctx, cancel := context.WithCancel(t.Context())
	f.shutDown = cancel
	go func() {
		_ = f.run(ctx)
		f.stopped <- time.Now()
	}()
	return f
}

type stepOutcome struct {
	at  time.Time
	err error
}

// beginStep starts a step, and returns a channel that receives its outcome.
func (f *stepRunner) beginStep(ctx context.Context, name string, work func(context.Context) error) <-chan stepOutcome {
	out := make(chan stepOutcome, 1)
	r := &runningStep{step: &homelabv1.Step{Id: name, Guest: name}, timeout: time.Hour, handle: func(ctx context.Context, _ step.Emit) (*agentv1.StepResult, error) {
		return step.Done(true, "done"), work(ctx)
	}}
	go func() {
		err := f.begin(ctx, name, r)
		if err == nil {
			_, err = r.follow(ctx, func(*homelabv1.Event) error { return nil })
		}
		out <- stepOutcome{time.Now(), err}
	}()
	return out
}

func (f *stepRunner) start(ctx context.Context) error {
	_, err := step.ChangeVM(ctx, f.qm.Start, &driverv1.StartRequest{}, nil)
	return err
}

func waitForCancel(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }

func TestAgentShutdownWaitsOnlyForVMChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStepRunner(t, time.Minute, nil)
		wait := f.beginStep(t.Context(), "boot", waitForCancel)
		qm := f.beginStep(t.Context(), "start", f.start)
		synctest.Wait()

		began := time.Now()
		f.shutDown()
		e := <-wait
		if got := e.at.Sub(began); got != 0 {
			t.Errorf("the wait: duration = %v, want 0", got)
		}
		expect.ErrorOf(t, "the wait", e.err, errdefs.ErrUnavailable, "the host agent is shutting down")
		if len(f.list()) != 1 {
			t.Errorf("in flight meanwhile: %v", f.list())
		}
		e = <-qm
		if e.err != nil {
			t.Fatalf("the start: %v", e.err)
		}
		if got := e.at.Sub(began); got != time.Minute {
			t.Errorf("the start: duration = %v, want %v", got, time.Minute)
		}
		if at := <-f.stopped; at.Sub(began) != time.Minute {
			t.Errorf("the agent ended after %s", at.Sub(began))
		}
	})
}

func TestAgentShutdownLeavesHungQMRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStepRunner(t, time.Hour, nil)
		qm := f.beginStep(t.Context(), "start", f.start)
		synctest.Wait()
		began := time.Now()
		f.shutDown()
		e := <-qm
		if got := e.at.Sub(began); got != step.StopGrace {
			t.Errorf("the start: duration = %v, want %v", got, step.StopGrace)
		}
		expect.ErrorOf(t, "the start", e.err, errdefs.ErrUnavailable, "still at work")
		<-f.stopped
	})
}

func TestAgentShutdownStartsNoNewProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newStepRunner(t, time.Minute, nil)
		// The step would start a second program after the first one.
		qm := f.beginStep(t.Context(), "start", func(ctx context.Context) error { return errors.Join(f.start(ctx), f.start(ctx)) })
		synctest.Wait()

		began := time.Now()
		f.shutDown()
		synctest.Wait()
		late := f.beginStep(t.Context(), "late", f.start)
		e := <-qm
		if got := e.at.Sub(began); got != time.Minute {
			t.Errorf("the first step: duration = %v, want %v", got, time.Minute)
		}
		if !errors.Is(e.err, errdefs.ErrUnavailable) {
			t.Errorf("the first step: got %v, want ErrUnavailable", e.err)
		}
		// An earlier answer would make the caller retry at once, and give up before the agent has restarted.
		e = <-late
		if got := e.at.Sub(began); got != time.Minute {
			t.Errorf("the late step: duration = %v, want %v", got, time.Minute)
		}
		if !errors.Is(e.err, errdefs.ErrUnavailable) {
			t.Errorf("the late step: got %v, want ErrUnavailable", e.err)
		}
		if f.qm.starts != 1 {
			t.Errorf("%d programs were begun", f.qm.starts)
		}
	})
}

func TestStepTimeoutCancelsItsCallsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		_, err := step.ChangeVM(ctx, (&slowQM{takes: time.Hour}).Start, &driverv1.StartRequest{}, nil)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("ChangeVM: got %v, want context.DeadlineExceeded", err)
		}
		if got := time.Since(began); got != time.Second {
			t.Errorf("duration = %v, want %v", got, time.Second)
		}
	})
}

func TestWatchdogIsFedWhileQMHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fed []time.Duration
		began := time.Now()
		f := newStepRunner(t, time.Hour, daemon.NewSupervisor(time.Minute, func(state string) {
			if state == "WATCHDOG=1" {
				fed = append(fed, time.Since(began))
			}
		}))

		f.beginStep(t.Context(), "start", f.start)
		time.Sleep(100 * time.Second) // virtual time
		f.shutDown()
		<-f.stopped
		if len(fed) != 6 {
			t.Fatalf("fed = %v, want 6 of them", fed)
		}
		if fed[0] != 30*time.Second {
			t.Errorf("fed[0] = %v, want %v", fed[0], 30*time.Second)
		}
		if fed[5] != 180*time.Second {
			t.Errorf("fed[5] = %v, want %v", fed[5], 180*time.Second)
		}
	})
}

// lateDriver first answers on the third call.
type lateDriver struct{ asked int }

func (d *lateDriver) WaitUp(ctx context.Context) error { return ctx.Err() }

func (d *lateDriver) Observe(context.Context, bool) (*driverv1.ObserveResponse, error) {
	d.asked++
	if d.asked < 3 {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the driver is down")
	}
	return &driverv1.ObserveResponse{VmsKnown: fact.Unknown("pmxcfs is gone")}, nil
}

func TestAgentIsReadyAfterAnyDriverAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &lateDriver{}
		if !awaitDriver(t.Context(), d) {
			t.Error("awaitDriver = false, want true")
		}
		if d.asked != 3 {
			t.Errorf("asked = %v, want 3", d.asked)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if awaitDriver(ctx, &lateDriver{}) {
			t.Error("an agent that ended is ready")
		}
	})
}
